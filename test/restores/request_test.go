package restores_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// fleet is a set of processes with the built-in CA and encrypted, continuous backup, which conclave restore restores.
type fleet struct {
	*testproc.Cluster
	t        *testing.T
	key      string // the private key, which no host has as a file
	settings []string
}

// newFleet returns hosts that have not started.
func newFleet(t *testing.T, hosts int) *fleet {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	f := &fleet{Cluster: testproc.NewCluster(t, hosts), t: t}
	f.Secret = filepath.Join(f.Dir, "cluster.secret")
	testproc.Run(t, f.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", f.Secret)

	keyFile := filepath.Join(t.TempDir(), "backup.key")
	public := regexp.MustCompile(`age1\w+`).FindString(testproc.Run(t, f.Dir, testproc.Binary(t), "snapshot", "keygen", "--out", keyFile))
	key, err := os.ReadFile(keyFile)
	must(t, err)
	f.key = string(key)

	store := filepath.Join(f.Dir, "backups")
	must(t, os.Mkdir(store, 0o700))
	f.settings = []string{"--backup-to", "file://" + store + "?shared=true", "--backup-continuous", "--backup-max-loss", "1s", "--backup-encrypt-to", public}
	return f
}

func (f *fleet) settingsOf(m *testproc.Member) []string {
	return append(slices.Clone(f.settings), "--host-key-file", filepath.Join(m.Home, "host.key"))
}

func (f *fleet) start(members ...*testproc.Member) {
	for _, m := range members {
		m.Launch(f.settingsOf(m)...)
	}
}

func (f *fleet) tryRestore(m *testproc.Member, args ...string) (string, error) {
	command := []string{testproc.Binary(f.t), "restore", "--decrypt-key-file", "-", "--yes"}
	return testproc.Try(m.Home, f.key, slices.Concat(command, m.Flags(), f.settingsOf(m), args)...)
}

// restore runs the command on each host, and starts that host at once.
func (f *fleet) restore(members []*testproc.Member, args ...string) {
	f.t.Helper()
	for _, m := range members {
		if out, err := f.tryRestore(m, args...); err != nil {
			f.t.Fatalf("restore on %s: %v\n%s", m.Name, err, out)
		}
		f.start(m)
	}
}

// writeAndShip returns writes that the backups have. The clients keep writing afterwards.
func (f *fleet) writeAndShip(members ...*testproc.Member) testproc.Writes {
	load := f.StartLoad(10*time.Millisecond, members...)
	load.AwaitWrites(f.t, time.Minute, 20)
	written := load.Acknowledged()

	target := regexp.MustCompile(`Target: .*?\(revision (\d+)\)`)
	testkit.Until(f.t, "the backups to have the writes", func() bool {
		out, _ := f.tryRestore(f.Members[0], "--dry-run")
		found := target.FindStringSubmatch(out)
		if found == nil || !strings.Contains(out, "The CAs are kept") {
			return false
		}
		revision, err := strconv.ParseInt(found[1], 10, 64)
		return err == nil && revision >= written.Revision()
	})
	return written
}

// wantRestored waits until the members serve a new cluster with the writes.
func (f *fleet) wantRestored(written testproc.Writes, members ...*testproc.Member) {
	f.t.Helper()
	for _, m := range members {
		m.AwaitReady()
	}
	client := f.Client(members...)
	for _, w := range written {
		resp, err := client.Get(f.t.Context(), w.Key)
		must(f.t, err)
		if len(resp.Kvs) != 1 || resp.Header.Revision < restore.Margin {
			f.t.Fatalf("after the restore, %s has %d values at revision %d", w.Key, len(resp.Kvs), resp.Header.Revision)
		}
	}
	testkit.Until(f.t, "all copies of the key to be deleted", func() bool { return !f.hasKey() })
}

func (f *fleet) hasKey() (found bool) {
	_ = filepath.WalkDir(f.Dir, func(path string, e fs.DirEntry, _ error) error { // files come and go
		if e != nil && e.Type().IsRegular() {
			content, _ := os.ReadFile(path)
			found = found || bytes.Contains(content, []byte(f.key))
		}
		return nil
	})
	return found
}

// wantCalmLogs fails for messages that would make an operator doubt a restore that is going well.
func (f *fleet) wantCalmLogs() {
	f.t.Helper()
	alarming := regexp.MustCompile(`(?m)^.*("level":"error"|a cluster may exist|authentication failed|bad certificate|"warn".*admission certificate).*$`)
	for _, m := range f.Members {
		if lines := alarming.FindAllString(m.Proc.Output(), 3); lines != nil {
			f.t.Errorf("%s has logged:\n%s", m.Name, strings.Join(lines, "\n"))
		}
	}
}

func TestRequest_staticList(t *testing.T) {
	f := newFleet(t, 3)
	f.start(f.Members...)
	f.AwaitReady()
	f.settings = append(f.settings, "--initial-cluster-state", "existing")
	written := f.writeAndShip()

	f.Kill(f.Members[0])
	f.AwaitLeader()
	if out, err := f.tryRestore(f.Members[0]); err == nil || !strings.Contains(out, "the cluster still serves") {
		t.Errorf("beside a quorum: %v\n%s", err, out)
	}

	f.Kill()
	f.restore(f.Members)
	f.wantRestored(written, f.Members...)
	f.wantCalmLogs()

	// The request has acted, so a second loss of all disks restores nothing.
	f.Kill()
	for _, m := range f.Members {
		must(t, os.RemoveAll(m.DataDir))
	}
	f.start(f.Members...)
	for _, m := range f.Members {
		m.Proc.AwaitOutput(time.Minute, "no member is running", "conclave restore")
	}
}

func newDiscoveryURL(t *testing.T, addr string) string {
	var url []byte
	testkit.UntilNoError(t, time.Minute, "a discovery URL", func() error {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+"/new?size=3", nil)
		must(t, err)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		url, err = io.ReadAll(resp.Body)
		return err
	})
	return strings.TrimSpace(string(url))
}

func TestRequest_discoveryURL(t *testing.T) {
	f := newFleet(t, 3)
	addr := testkit.Addr(t)
	testproc.Launch(t, "discovery", f.Dir, testproc.Binary(t), "discovery", "serve", "--listen-discovery-urls", "http://"+addr)
	f.Find = []string{"--discovery", newDiscoveryURL(t, addr)}
	f.start(f.Members...)
	f.AwaitReady()
	f.settings = append(f.settings, "--initial-cluster-state", "existing") // without a request, an empty host refuses that
	written := f.writeAndShip()

	f.Kill()
	f.restore(f.Members)
	f.wantRestored(written, f.Members...)
	f.wantCalmLogs()
}

func TestRequest_snapshotOfEtcd(t *testing.T) {
	f := newFleet(t, 3)
	snapshot := filepath.Join(t.TempDir(), "etcd.db")
	must(t, os.WriteFile(snapshot, testkit.Gunzip(t, "../snapshots/testdata/etcd-3.5/snapshot.db.gz"), 0o600))

	f.restore(f.Members, snapshot)
	for _, m := range f.Members {
		m.Proc.AwaitOutput(time.Minute, "restored the backup")
	}
	f.Members[0].Retry("Healthy: 3 of 3", testproc.Binary(t), "status")
	f.wantCalmLogs()
}

// useAutopilot lists all hosts in a discovery command. Those beyond the first three are standbys.
func (f *fleet) useAutopilot() {
	var urls []string
	for _, m := range f.Members {
		urls = append(urls, m.Host+":"+m.PeerPort)
	}
	list := filepath.Join(f.Dir, "hosts")
	must(f.t, os.WriteFile(list, []byte(strings.Join(urls, "\n")+"\n"), 0o600))
	f.Find = []string{"--discovery-exec", "cat " + list, "--autopilot", "--cluster-size", "3"}
}

func TestRequest_forgottenHost(t *testing.T) {
	f := newFleet(t, 3)
	f.useAutopilot()
	f.start(f.Members...)
	f.AwaitReady()
	f.settings = append(f.settings, "--initial-cluster-state", "existing")
	written := f.writeAndShip()

	stopped, forgotten := f.Members[:2], f.Members[2]
	f.Kill(stopped...)
	testkit.Until(t, "the last member to lose its leader", func() bool {
		out, _ := f.tryRestore(stopped[0])
		return strings.Contains(out, "the old cluster still runs")
	})
	f.restore(stopped)
	for _, m := range stopped {
		m.Proc.AwaitOutput(time.Minute, "not restoring, because the old cluster still runs at "+forgotten.PeerURL())
	}

	f.Kill(forgotten)
	f.restore(f.Members[2:])
	f.wantRestored(written, f.Members...)
}

// The hosts have agreed on the founders before they compare their flags.
func TestRequest_repeatedOnOneHost(t *testing.T) {
	f := newFleet(t, 3)
	f.useAutopilot()
	f.start(f.Members...)
	f.AwaitReady()
	written := f.writeAndShip()

	f.Kill()
	f.restore(f.Members[:2], "--restore-cas", "keep")
	f.restore(f.Members[2:])
	f.Members[2].Proc.AwaitOutput(time.Minute, "use the same flags")

	f.Kill(f.Members[2])
	f.restore(f.Members[2:], "--restore-cas", "keep")
	f.wantRestored(written, f.Members...)
}

func TestRequest_standby(t *testing.T) {
	f := newFleet(t, 4)
	f.useAutopilot()
	f.start(f.Members[:3]...)
	for _, m := range f.Members[:3] {
		m.AwaitReady()
	}
	f.start(f.Members[3])
	f.settings = append(f.settings, "--initial-cluster-state", "existing")
	written := f.writeAndShip(f.Members[:3]...)

	f.Kill()
	f.restore(f.Members)
	var founders []*testproc.Member
	testkit.Until(t, "three hosts to restore", func() bool {
		founders = slices.DeleteFunc(slices.Clone(f.Members), func(m *testproc.Member) bool { return !strings.Contains(m.Proc.Output(), "restored the backup") })
		return len(founders) == 3
	})
	f.wantRestored(written, founders...)
	f.wantCalmLogs()
}

// A host with --restore-from that joins a running cluster says that it has restored nothing.
func TestRestoreFrom_joinsInstead(t *testing.T) {
	f := newFleet(t, 3)
	f.useAutopilot()
	f.start(f.Members...)
	f.AwaitReady()

	m := f.Members[2]
	f.Kill(m)
	must(t, os.RemoveAll(m.DataDir))
	m.Launch(append(f.settingsOf(m), "--restore-from", filepath.Join(f.Dir, "backups"))...)
	m.Proc.AwaitOutput(time.Minute, "--restore-from restores nothing")
	f.Members[0].Retry("--restore-from has restored nothing", testproc.Binary(t), "status")
}

// Root can read what the member's user cannot. The start would fail after the data has moved.
func TestRequest_unreadableSource(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root, to give files to another user")
	}
	const nobody = 65534
	dir := t.TempDir()
	must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)))
	data := filepath.Join(dir, "data")
	must(t, errors.Join(os.Mkdir(data, 0o700), os.Chown(data, nobody, nobody)))
	snapshot := filepath.Join(dir, "etcd.db")
	must(t, os.WriteFile(snapshot, testkit.Gunzip(t, "../snapshots/testdata/etcd-3.5/snapshot.db.gz"), 0o600))

	command := []string{testproc.Binary(t), "restore", snapshot, "--data-dir", data, "--single-member", "--yes"}
	if out, err := testproc.Try(dir, "", command...); err == nil || !strings.Contains(out, "cannot read "+snapshot) {
		t.Errorf("with a snapshot that only root can read: %v\n%s", err, out)
	}

	must(t, os.Chown(snapshot, nobody, nobody))
	testproc.Run(t, dir, command...)
}
