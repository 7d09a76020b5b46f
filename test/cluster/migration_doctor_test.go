//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// awaitDoctorOutput runs a command until its output has all parts, because the doctor waits only briefly for a member.
// If no part expects a failure, the command must succeed.
func awaitDoctorOutput(t *testing.T, dir string, argv []string, parts ...string) {
	t.Helper()
	fails := strings.Contains(strings.Join(parts, " "), "failed")
	err := testproc.Poll(serveTimeout, func() error {
		out, err := testproc.Try(dir, "", argv...)
		words := strings.Join(strings.Fields(out), " ")
		missing := slices.DeleteFunc(slices.Clone(parts), func(part string) bool { return strings.Contains(words, part) })
		if len(missing) > 0 || fails != (err != nil) {
			return fmt.Errorf("missing %q, and the command should fail: %v\n%s", missing, fails, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDoctor_beforeTakeover(t *testing.T) {
	t.Parallel()
	for version, program := range map[string]string{"3.4": debianEtcd(t), "3.7": toolPath(t, "etcd")} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			g := groupOf(t, toolset{server: program}, 2)
			g.Launch()
			g.AwaitReady()
			m := g.Members[0]
			doctor := func(variables string, flags ...string) []string {
				return slices.Concat(strings.Fields("env "+variables), []string{conclave, "doctor"}, m.Flags(), flags)
			}

			// etcd ignores the initial member list by now.
			awaitDoctorOutput(t, m.Home, doctor("", "--initial-cluster", "gone="+m.PeerURL()),
				"2 of 2 members", "runs etcd "+version, "ok ports", "skipped etcd-data requires a stopped etcd")
			awaitDoctorOutput(t, m.Home, doctor("", "--data-dir", "empty"), "failed membership etcd is running at")

			// A trial restore would take the place of etcd's default directory.
			trial := t.TempDir()
			mustRun(t, trial, "ln", "-s", m.DataDir, "default.etcd")
			mustRun(t, trial, "mkdir", "default.conclave")
			awaitDoctorOutput(t, trial, []string{conclave, "doctor", "--listen-peer-urls", m.PeerURL(), "--initial-advertise-peer-urls", m.PeerURL()},
				"failed settings etcd is running on default.etcd")

			// One run lists all obstacles.
			earlier := filepath.Join(m.DataDir, "member.etcd")
			mustRun(t, m.Home, "mkdir", earlier)
			awaitDoctorOutput(t, m.Home, doctor("ETCD_ROOT_PASSWORD=secret ETCD_CFG_A=1 ETCD_CFG_B=1 ETCD_PRE_VOTE=maybe",
				"--proxy=on", "--client-cert-auth", "--peer-client-cert-auth",
				"--initial-advertise-peer-urls", "http://127.0.0.1:"+freePort(t)),
				"failed settings ETCD_CFG_A", "ETCD_CFG_B is a variable", "ETCD_PRE_VOTE", "--proxy=on",
				"failed settings --client-cert-auth", "failed settings --peer-client-cert-auth",
				"set it to "+m.PeerURL(), "enable it with etcd first", "an earlier takeover")
			file := writeFile(t, filepath.Join(m.Home, "etcd.yaml"),
				fmt.Sprintf("{data-dir: %q, listen-peer-urls: %q, pre-vote: maybe, election-timeout: soon}", m.DataDir, m.PeerURL()))
			awaitDoctorOutput(t, m.Home, []string{conclave, "doctor", "--config-file", file},
				"pre-vote:", "election-timeout:", "2 of 2 members", "failed etcd-directory")
			mustRun(t, m.Home, "rmdir", earlier)

			for _, command := range []string{"user add root:secret", "auth enable", "--user root:secret put k v"} {
				m.Run(toolPath(t, "etcdctl"), strings.Fields(command)...)
			}
			awaitDoctorOutput(t, m.Home, doctor("ETCD_ROOT_PASSWORD=secret"), "ok etcd-settings")

			g.Members[1].Proc.Kill()
			awaitDoctorOutput(t, m.Home, doctor(""), "failed members", "may have to wait for it")
			m.Proc.Stop()
			wantUnchanged(t, m.DataDir, func() {
				awaitDoctorOutput(t, m.Home, doctor("ETCD_ROOT_PASSWORD=secret", "--auto-tls"), "ok etcd-settings", "ok etcd-data")
			})
			if err := os.Truncate(filepath.Join(m.DataDir, "member", "snap", "db"), 100); err != nil {
				t.Fatal(err)
			}
			awaitDoctorOutput(t, m.Home, doctor(""), "failed etcd-data")
		})
	}
}

// A single member has no peer whose database could have the writes that are only in its log.
func TestDoctor_beforeTakeoverOfKilledMember(t *testing.T) {
	t.Parallel()
	m := groupOf(t, toolset{server: toolPath(t, "etcd")}, 1).Members[0]
	m.Launch("--backend-batch-interval", "1h")
	m.AwaitReady()
	m.Run(toolPath(t, "etcdctl"), "put", "k", "v")
	m.Proc.Kill()
	awaitDoctorOutput(t, m.Home, append([]string{conclave, "doctor"}, m.Flags()...), "failed etcd-data", "start etcd")
}
