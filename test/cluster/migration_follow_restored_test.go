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
	source, copied, mirrored := newGroup(t, 1, false), start(t, 1, false), start(t, 1, false)
	source.program = realTool(t, "etcd")
	source.launch()
	source.serve()
	etcd, snapshot := source.members[0], filepath.Join(source.dir, "old.db")
	run := func(argv ...string) {
		t.Helper()
		if out, err := output(source.dir, "", argv...); err != nil {
			t.Fatalf("%v: %v\n%s", argv, err, out)
		}
	}
	run(conclave, "--endpoints", etcd.clientURL(), "put", "p", "old")
	run(conclave, "--endpoints", etcd.clientURL(), "snapshot", "save", snapshot)
	run(conclave, "--endpoints", etcd.clientURL(), "put", "p", "kept")
	copiers := map[*group]*process{
		copied:   launch(t, "follow", source.dir, conclave, "--endpoints", endpointsOf(copied), "follow", etcd.clientURL()),
		mirrored: launch(t, "mirror", source.dir, conclave, "--endpoints", etcd.clientURL(), "make-mirror", endpointsOf(mirrored)),
	}
	kept := func(g *group) error {
		got, err := g.members[0].dial().Get(limited(t), "p", clientv3.WithSerializable())
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "kept") {
			return fmt.Errorf("p is %v", got.Kvs)
		}
		return err
	}
	for g := range copiers {
		testkit.UntilNoError(t, time.Minute, "the copy", func() error { return kept(g) })
		converts(g.members...)
	}
	etcd.proc.kill()
	restored := filepath.Join(source.dir, "restored")
	run(realTool(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", restored, "--bump-revision", "1000", "--mark-compacted",
		"--name", etcd.name, "--initial-cluster", etcd.name+"="+etcd.peerURL(), "--initial-advertise-peer-urls", etcd.peerURL())
	etcd.launch("--data-dir", restored)
	for g, p := range copiers {
		p.says(time.Minute, "was restored, replaced or rolled back")
		if code := p.exit(time.Minute); code != 1 {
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
	source, mirrored := newGroup(t, 1, false), start(t, 1, false)
	source.program = realTool(t, "etcd")
	etcd, snapshot := source.members[0], filepath.Join(source.dir, "old.db")
	etcd.launch("--bcrypt-cost=4")
	source.serve()
	asRoot := []string{conclave, "--endpoints", etcd.clientURL(), "--user", "root:right"}
	run := func(argv ...string) {
		t.Helper()
		if out, err := output(source.dir, "", argv...); err != nil {
			t.Fatalf("%v: %v\n%s", argv, err, out)
		}
	}
	run(append(asRoot, "user", "add", "root:right")...)
	run(append(asRoot, "auth", "enable")...)
	run(append(asRoot, "snapshot", "save", snapshot)...)
	for range 10 { // the token must name a higher raft index than the restored member has
		run(append(asRoot, "put", "p", "lost")...)
	}
	mirror := launch(t, "mirror", source.dir, append(asRoot, "make-mirror", endpointsOf(mirrored))...)
	copyOf := mirrored.members[0].dial()
	testkit.UntilNoError(t, time.Minute, "the copy", func() error {
		got, err := copyOf.Get(limited(t), "p")
		if err == nil && got.Count == 0 {
			err = fmt.Errorf("no key at revision %d", got.Header.Revision)
		}
		return err
	})
	etcd.proc.kill()
	restored := filepath.Join(source.dir, "restored")
	run(realTool(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", restored,
		"--name", etcd.name, "--initial-cluster", etcd.name+"="+etcd.peerURL(), "--initial-advertise-peer-urls", etcd.peerURL())
	etcd.launch("--data-dir", restored)
	mirror.says(2*time.Minute, "was restored, replaced or rolled back")
}
