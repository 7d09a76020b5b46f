//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Members compress values, or not, side by side. Their snapshots in etcd's form are saved by etcdctl and
// restored by etcdutl, and the native ones by conclave. All have the same hash.
func TestSnapshot_compressedValues(t *testing.T) {
	t.Parallel()
	ours, theirs := kinds(t)
	from := groupOf(t, ours, 3)
	from.members[0].launch("--compress-values")
	from.members[1].launch()
	from.members[2].launch()
	from.serve()
	packs := from.members[0]
	testkit.UntilNoError(t, serveTimeout, "the feature level for compressed values", func() error {
		out, err := packs.ctl(conclave, "upgrade", "status")
		if err == nil && !strings.Contains(out, fmt.Sprint("Feature level ", fsm.NewestLevel)) {
			err = errors.New(out)
		}
		return err
	})
	client := from.members[1].dial()
	for i := range 600 {
		value := strings.Repeat(fmt.Sprintf(`{"containerPort":%d,"protocol":"TCP","name":"port-%x"}`, i, i*7919), 5+i%60)
		if _, err := client.Put(t.Context(), fmt.Sprint("/registry/pods/", i%400), value); err != nil {
			t.Fatal(err)
		}
	}
	hash := from.hash(0)
	plain, native := filepath.Join(t.TempDir(), "plain.db"), filepath.Join(t.TempDir(), "native.db")
	must(t, packs.home, append(append([]string{}, theirs.save...), plain, "--endpoints", packs.clientURL())...)
	must(t, packs.home, append(append([]string{}, ours.save...), native, "--native", "--endpoints", packs.clientURL())...)
	a, errA := os.Stat(plain)
	b, errB := os.Stat(native)
	if errA != nil || errB != nil || b.Size() > a.Size()/3 {
		t.Errorf("%d bytes in etcd's form, %d in the native one, %v, %v", a.Size(), b.Size(), errA, errB)
	}
	from.stop()
	for _, to := range []struct {
		kind
		file string
	}{{theirs, plain}, {ours, plain}, {ours, native}} {
		g := groupOf(t, to.kind, 1)
		g.restore(to.kind, to.file)
		g.launch()
		g.serve()
		if got := g.hash(0); got != hash {
			t.Errorf("%s restored %s with %s, and the members had %s", filepath.Base(to.server), filepath.Base(to.file), got, hash)
		}
		g.stop()
	}
}
