//go:build interop

package cluster_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// etcd has no incarnation ID. follow and make-mirror notice its restore by the data, also when the
// restore has raised the revision and marked the history as compacted.
func TestFollow_restoredEtcd(t *testing.T) {
	t.Parallel()
	source := newGroup(t, 1, false)
	copied := start(t, 1, false)
	mirrored := start(t, 1, false)
	source.Program = toolPath(t, "etcd")
	source.Launch()
	source.AwaitReady()

	etcd := source.Members[0]
	snapshot := filepath.Join(source.Dir, "old.db")
	run := func(argv ...string) {
		t.Helper()
		mustRun(t, source.Dir, argv...)
	}

	run(conclave, "--endpoints", etcd.ClientURL(), "put", "p", "old")
	run(conclave, "--endpoints", etcd.ClientURL(), "snapshot", "save", snapshot)
	run(conclave, "--endpoints", etcd.ClientURL(), "put", "p", "kept")

	copiers := map[*group]*process{
		copied:   launch(t, "follow", source.Dir, conclave, "--endpoints", endpointsOf(copied), "follow", etcd.ClientURL()),
		mirrored: launch(t, "mirror", source.Dir, conclave, "--endpoints", etcd.ClientURL(), "make-mirror", endpointsOf(mirrored)),
	}
	kept := func(g *group) error {
		got, err := g.Members[0].Client().Get(serveContext(t), "p", clientv3.WithSerializable())
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "kept") {
			return fmt.Errorf("p is %v", got.Kvs)
		}
		return err
	}

	for g := range copiers {
		testkit.UntilNoError(t, time.Minute, "the copy", func() error { return kept(g) })
	}

	etcd.Proc.Kill()
	restored := filepath.Join(source.Dir, "restored")
	run(toolPath(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", restored, "--bump-revision", "1000", "--mark-compacted",
		"--name", etcd.Name, "--initial-cluster", etcd.Name+"="+etcd.PeerURL(), "--initial-advertise-peer-urls", etcd.PeerURL())
	etcd.Launch("--data-dir", restored)

	for g, p := range copiers {
		p.AwaitOutput(time.Minute, "was restored, replaced or rolled back")
		if code := p.AwaitExit(time.Minute); code != 1 {
			t.Errorf("exit code %d", code)
		}
		if err := kept(g); err != nil {
			t.Error(err)
		}
	}
}

// A restored etcd does not reject a token from before the restore: the request waits.
func TestFollow_restoredEtcdWithUsers(t *testing.T) {
	t.Parallel()
	source := newGroup(t, 1, false)
	mirrored := start(t, 1, false)
	source.Program = toolPath(t, "etcd")
	etcd := source.Members[0]
	snapshot := filepath.Join(source.Dir, "old.db")
	etcd.Launch("--bcrypt-cost=4")
	source.AwaitReady()

	asRoot := []string{conclave, "--endpoints", etcd.ClientURL(), "--user", "root:right"}
	run := func(argv ...string) {
		t.Helper()
		mustRun(t, source.Dir, argv...)
	}

	run(append(asRoot, "user", "add", "root:right")...)
	run(append(asRoot, "auth", "enable")...)
	run(append(asRoot, "snapshot", "save", snapshot)...)
	for range 10 { // the token must name a higher raft index than the restored member has
		run(append(asRoot, "put", "p", "lost")...)
	}

	mirror := launch(t, "mirror", source.Dir, append(asRoot, "make-mirror", endpointsOf(mirrored))...)
	copyOf := mirrored.Members[0].Client()
	testkit.UntilNoError(t, time.Minute, "the copy", func() error {
		got, err := copyOf.Get(serveContext(t), "p")
		if err == nil && got.Count == 0 {
			err = fmt.Errorf("no key at revision %d", got.Header.Revision)
		}
		return err
	})

	etcd.Proc.Kill()
	restored := filepath.Join(source.Dir, "restored")
	run(toolPath(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", restored,
		"--name", etcd.Name, "--initial-cluster", etcd.Name+"="+etcd.PeerURL(), "--initial-advertise-peer-urls", etcd.PeerURL())
	etcd.Launch("--data-dir", restored)
	mirror.AwaitOutput(2*time.Minute, "was restored, replaced or rolled back")
}
