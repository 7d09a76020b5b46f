//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/vault"
)

// site is a cluster with the built-in CA, in which every host has its own directory for the
// secret and the host key.
type site struct{ *group }

// newSite starts n members. They have the key "k", a client certificate for root in the directory
// root, host keys, and the recovery key recovery.key.
func newSite(t *testing.T, n int) *site {
	t.Helper()
	s := &site{group: newGroup(t, n, true)}
	for _, m := range s.Members {
		s.installSecret(m, s.Secret)
		s.boot(m, "--cluster-secret-file", secretOf(m))
	}
	s.awaitHostKeys() // until then, a certificate does not record its host

	s.issue("root", "--cluster-secret-file", s.Secret)
	s.retry("root", "put", "k", "v")

	s.retry("root", "recovery-key", "new", "--out", "recovery.key")
	key, err := vault.LoadRecoveryKey(s.path("recovery.key"))
	s.check(err)
	for _, m := range s.Members {
		testkit.UntilNoError(t, serveTimeout, m.Name+" to store the recovery key", func() error {
			_, err := pki.ClientAuthority(m.DataDir, vault.Keychain{Recovery: key})
			return err
		})
	}
	return s
}

func secretOf(m *member) string  { return filepath.Join(m.Home, "etc", "cluster.secret") }
func hostKeyOf(m *member) string { return filepath.Join(m.Home, "etc", "host.key") }

func (s *site) path(name string) string { return filepath.Join(s.Dir, name) }

func (s *site) check(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s *site) installSecret(m *member, file string) {
	s.T.Helper()
	text, err := os.ReadFile(file)
	s.check(err)
	s.check(os.MkdirAll(filepath.Dir(secretOf(m)), 0o700))
	s.check(os.WriteFile(secretOf(m), text, 0o600))
}

// serverFlags returns the flags of a member, with no secret unless more has one.
func (s *site) serverFlags(m *member, more ...string) []string {
	flags := m.Flags()
	at := slices.Index(flags, "--cluster-secret-file")
	flags = slices.Replace(flags, at, at+2, "--host-key-file", hostKeyOf(m), "--election-timeout", "500", "--heartbeat-interval", "50")
	if !slices.Contains(more, "--cluster-secret-file") {
		flags = append(flags, "--cluster-secret-file=")
	}
	if slices.Contains(more, "--join-token-file") {
		at = slices.Index(flags, "--initial-cluster")
		flags = slices.Delete(flags, at, at+2)
	}
	return append(flags, more...)
}

func (s *site) boot(m *member, more ...string) *process {
	s.T.Helper()
	flags := s.serverFlags(m, more...)
	m.Proc = launch(s.T, m.Name, m.Home, append([]string{conclave}, flags...)...)
	return m.Proc
}

func (s *site) bootAll(more ...string) {
	s.T.Helper()
	for _, m := range s.Members {
		s.boot(m, more...)
	}
}

func (s *site) try(args ...string) (string, error) {
	return tryRun(s.Dir, "", append([]string{conclave}, args...)...)
}

func (s *site) run(args ...string) string {
	s.T.Helper()
	out, err := s.try(args...)
	s.check(err)
	return out
}

// runAs runs a client command at a member, with the certificate in the directory of that user.
func (s *site) runAs(user string, m *member, args ...string) (string, error) {
	return s.try(append(slices.Clone(args), "--endpoints", m.ClientURL(), "--command-timeout", "2s", "--cacert", filepath.Join(user, "ca.pem"),
		"--cert", filepath.Join(user, user+".pem"), "--key", filepath.Join(user, user+"-key.pem"))...)
}

// retry runs a client command at the first member until it succeeds.
func (s *site) retry(user string, args ...string) (out string) {
	s.T.Helper()
	testkit.UntilNoError(s.T, serveTimeout, strings.Join(args, " "), func() (err error) {
		out, err = s.runAs(user, s.Members[0], args...)
		return err
	})
	return out
}

// issue issues a certificate from the first member's data directory.
func (s *site) issue(user string, key ...string) {
	s.T.Helper()
	s.check(os.RemoveAll(s.path(user)))
	testkit.UntilNoError(s.T, serveTimeout, "a certificate for "+user, func() error {
		_, err := s.try(append([]string{"cert", "issue", "--profile", "client", "--cn", user, "--out", user, "--data-dir", s.Members[0].DataDir}, key...)...)
		return err
	})
}

// awaitHostKeys waits until the host key of every member decrypts the CAs on its disk.
func (s *site) awaitHostKeys() {
	s.T.Helper()
	for _, m := range s.Members {
		testkit.UntilNoError(s.T, serveTimeout, "the host key of "+m.Name, func() error {
			key, err := vault.LoadHostKey(hostKeyOf(m))
			if err == nil {
				_, err = pki.ClientAuthority(m.DataDir, vault.Keychain{Host: key})
			}
			return err
		})
	}
}

// awaitAccess waits until every member serves the key of newSite to a user, and accepts a write.
func (s *site) awaitAccess(user string) {
	s.T.Helper()
	for _, m := range s.Members {
		testkit.UntilNoError(s.T, serveTimeout, m.Name+" to serve "+user, func() error {
			if !m.Proc.Running() {
				s.T.Fatalf("%s has exited:\n%s", m.Name, tail(m.Proc.Output(), 5))
			}
			out, err := s.runAs(user, m, "get", "k", "--print-value-only")
			if err == nil && out != "v\n" {
				s.T.Fatalf("%s has k=%q", m.Name, out)
			}
			return err
		})
	}
	s.retry(user, "put", "written", "again")
}

// wantRejected checks that a serving cluster rejects a user's certificate, as opposed to the client rejecting the
// cluster's CA.
func (s *site) wantRejected(user string) {
	s.T.Helper()
	ca, err := os.ReadFile(filepath.Join(s.Members[0].DataDir, "pki", "client-ca.pem"))
	s.check(err)
	writeFile(s.T, filepath.Join(s.Dir, user, "ca.pem"), string(ca))
	if out, err := s.runAs(user, s.Members[0], "get", "k"); err == nil || !strings.Contains(out, "certificate") {
		s.T.Errorf("the certificate of %s is not rejected: %s", user, out)
	}
}

func (s *site) backup() { s.retry("root", "snapshot", "save", "backup.db") }

// rotateSecret makes the hosts' secret files stale, and returns the new one.
func (s *site) rotateSecret() string {
	s.T.Helper()
	s.retry("root", "cluster-secret", "rotate", "--out", "new.secret")
	secret, err := vault.LoadSecret(s.path("new.secret"))
	s.check(err)
	for _, m := range s.Members {
		testkit.UntilNoError(s.T, serveTimeout, m.Name+" to know the new secret", func() error {
			_, err := pki.ClientAuthority(m.DataDir, vault.Keychain{Secret: secret})
			return err
		})
	}
	return s.path("new.secret")
}

// evictLast evicts the last member, and waits until the others have recorded that.
func (s *site) evictLast() {
	s.T.Helper()
	last := s.Members[len(s.Members)-1]
	s.retry("root", "member", "evict", last.Name, "--yes")
	last.Proc.Kill()
	s.Members = s.Members[:len(s.Members)-1]
	for _, m := range s.Members {
		testkit.UntilNoError(s.T, serveTimeout, m.Name+" to record the eviction", func() error { return checkFileContains(hostKeyOf(m), "#distrusted ") })
	}
}

func (s *site) loseDisks(members ...*member) {
	s.T.Helper()
	for _, m := range members {
		if m.Proc != nil {
			m.Proc.Kill()
		}
		s.check(os.RemoveAll(m.DataDir))
	}
}

// loseKeys removes the secret file and the host key of hosts.
func (s *site) loseKeys(members ...*member) {
	s.T.Helper()
	for _, m := range members {
		etc := filepath.Dir(secretOf(m))
		s.check(os.RemoveAll(etc))
		s.check(os.MkdirAll(etc, 0o700))
	}
}

func (s *site) restoreArgs(m *member, backup string, more ...string) []string {
	flags := m.Flags()
	return append([]string{
		"snapshot", "restore", backup, "--data-dir", m.DataDir, "--name", m.Name,
		"--initial-cluster", flags[len(flags)-1], "--initial-advertise-peer-urls", m.PeerURL(),
	}, more...)
}

// restore restores a backup for every member, and returns the output for the last one.
func (s *site) restore(backup string, more ...string) (out string) {
	s.T.Helper()
	for _, m := range s.Members {
		out = s.run(s.restoreArgs(m, backup, more...)...)
	}
	return out
}

// wantStartFailure checks that the first member exits with an error that has these parts.
func (s *site) wantStartFailure(flags []string, parts ...string) {
	s.T.Helper()
	p := s.boot(s.Members[0], flags...)
	if p.AwaitExit(serveTimeout) == 0 {
		s.T.Error("exit code 0")
	}
	wantContains(s.T, "the error", tail(p.Output(), 3), parts...)
}

// awaitDiagnosis waits until the doctor on the first host prints a line that starts with state and
// check and has the text.
func (s *site) awaitDiagnosis(flags []string, state, check, text string) {
	s.T.Helper()
	testkit.UntilNoError(s.T, serveTimeout, "the doctor to say "+text, func() error {
		out, err := s.try(append([]string{"doctor"}, s.serverFlags(s.Members[0], flags...)...)...)
		for line := range strings.Lines(out) {
			exitMatches := state == "ok" || err != nil
			if f := strings.Fields(line); len(f) > 1 && f[0] == state && f[1] == check && strings.Contains(line, text) && exitMatches {
				return nil
			}
		}
		return fmt.Errorf("doctor output:\n%s", out)
	})
}
