package restores_test

import (
	"crypto/sha256"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// restoreOn runs conclave restore for a member. Further flags override the member's own.
func restoreOn(t *testing.T, m *testproc.Member, source string, flags ...string) (string, error) {
	return testproc.Try(m.Home, "", slices.Concat([]string{testproc.Binary(t), "restore", source, "--yes"}, m.Flags(), flags)...)
}

// savedCluster returns a stopped plaintext cluster, and a snapshot of it.
func savedCluster(t *testing.T, members int) (c *testproc.Cluster, snapshot string) {
	c = testproc.NewCluster(t, members)
	c.Launch()
	c.AwaitReady()
	snapshot = filepath.Join(t.TempDir(), "backup.db")
	testproc.Run(t, c.Dir, testproc.Binary(t), "put", "key", "value", "--endpoints", c.Members[0].ClientURL())
	testproc.Run(t, c.Dir, testproc.Binary(t), "snapshot", "save", snapshot, "--endpoints", c.Members[0].ClientURL())
	for _, m := range c.Members {
		m.Proc.Stop()
	}
	return c, snapshot
}

func TestRequest_hostListsOnlyItself(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	c, ofThree := savedCluster(t, 3)
	single, ofOne := savedCluster(t, 1)
	m := c.Members[0]
	empty := c.Members[1]
	must(t, os.RemoveAll(empty.DataDir))

	onlyItself := func(m *testproc.Member) []string { return []string{"--initial-cluster", m.Name + "=" + m.PeerURL()} }
	wantRefusal := func(m *testproc.Member, source string, flags ...string) {
		t.Helper()
		out, err := restoreOn(t, m, source, flags...)
		if err == nil || !strings.Contains(out, "--initial-cluster "+c.InitialCluster()) || !strings.Contains(out, "--single-member") {
			t.Errorf("%s with %s: %v\n%s", m.Name, flags, err, out)
		}
	}
	wantRequest := func(m *testproc.Member, source string, flags ...string) {
		t.Helper()
		if out, err := restoreOn(t, m, source, flags...); err != nil {
			t.Fatalf("%s with %s: %v\n%s", m.Name, flags, err, out)
		}
	}

	// Either the backup or the host's data shows the other voters.
	wantRefusal(empty, ofThree, onlyItself(empty)...)
	wantRefusal(empty, ofThree, "--cluster-size", "1")
	wantRefusal(m, ofOne, onlyItself(m)...)
	if out, err := restoreOn(t, m, ofThree, "--single-member"); err == nil || !strings.Contains(out, "a cluster of 3 members") {
		t.Errorf("--single-member with the full list: %v\n%s", err, out)
	}

	wantRequest(single.Members[0], ofOne)
	wantRequest(empty, ofThree, append(onlyItself(empty), "--restore-copy")...)
	empty.Launch(onlyItself(empty)...)
	empty.AwaitReady()
	c.Kill(empty)

	// The list was passed only to the command, and not to the member.
	wantRequest(m, ofThree)
	m.Launch(onlyItself(m)...).AwaitOutput(time.Minute, "can only form a cluster of one member")
	c.Kill(m)

	wantRequest(m, ofThree, append(onlyItself(m), "--single-member")...)
	m.Launch(onlyItself(m)...)
	m.AwaitReady()
}

// The database of this etcd still lists its second voter as a learner.
func TestRequest_etcdHadMoreVoters(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	c, snapshot := savedCluster(t, 1)
	m := c.Members[0]
	member := filepath.Join(m.DataDir, "member")
	must(t, os.RemoveAll(m.DataDir))
	must(t, os.MkdirAll(member, 0o700))
	must(t, exec.Command("tar", "-xzf", "../../member/offline/testdata/etcd-3.5-promoted.tar.gz", "-C", member).Run())

	if out, err := restoreOn(t, m, snapshot); err == nil || !strings.Contains(out, "the cluster had more voters") {
		t.Errorf("with the data of etcd: %v\n%s", err, out)
	}

	// etcd's snapshot is its database and a checksum.
	db, err := os.ReadFile(filepath.Join(member, "snap", "db"))
	must(t, err)
	sum := sha256.Sum256(db)
	must(t, os.WriteFile(snapshot, append(db, sum[:]...), 0o600))
	must(t, os.RemoveAll(m.DataDir))
	if out, err := restoreOn(t, m, snapshot); err == nil || !strings.Contains(out, "the cluster had more voters") {
		t.Errorf("with a snapshot of etcd: %v\n%s", err, out)
	}
}

func TestRequest_fullDisk(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	c, snapshot := savedCluster(t, 1)
	m := c.Members[0]

	mount := func(size string) string {
		dir := t.TempDir()
		if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=700,size="+size, "tmpfs", dir).CombinedOutput(); err != nil {
			testkit.SkipHost(t, "cannot mount a small disk: %s", out)
		}
		t.Cleanup(func() { _ = exec.Command("umount", "--lazy", dir).Run() })
		return dir
	}
	small, sufficient := mount("64m"), mount("66m")

	for _, flags := range [][]string{{"--data-dir", small}, {"--wal-dir", filepath.Join(small, "wal"), "--data-dir", sufficient}} {
		if out, err := restoreOn(t, m, snapshot, flags...); err == nil || !strings.Contains(out, "too full") {
			t.Errorf("with %s: %v\n%s", flags, err, out)
		}
	}

	for _, flags := range [][]string{{"--data-dir", sufficient}, {"--wal-dir", t.TempDir(), "--data-dir", small}} {
		if out, err := restoreOn(t, m, snapshot, flags...); err != nil || !strings.Contains(out, "to accept writes") {
			t.Fatalf("with %s: %v\n%s", flags, err, out)
		}
		m.Launch(flags...)
		m.Retry("value", testproc.Binary(t), "get", "key", "--endpoints", m.ClientURL())
		c.Kill()
	}
}
