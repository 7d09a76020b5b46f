//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Members with and without value compression run in one cluster. Their snapshots in etcd's format are saved by
// etcdctl and restored by etcdutl, and the native ones by conclave. All have the same hash.
func TestSnapshot_compressedValues(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
	from := groupOf(t, ours, 3)
	from.Members[0].Launch("--compress-values")
	from.Members[1].Launch()
	from.Members[2].Launch()
	from.AwaitReady()

	compressing := from.Members[0]
	client := from.Members[1].Client()
	for i := range 600 {
		value := strings.Repeat(fmt.Sprintf(`{"containerPort":%d,"protocol":"TCP","name":"port-%x"}`, i, i*7919), 5+i%60)
		if _, err := client.Put(t.Context(), fmt.Sprint("/registry/pods/", i%400), value); err != nil {
			t.Fatal(err)
		}
	}
	hash := hashAt(from, 0)

	plain := filepath.Join(t.TempDir(), "plain.db")
	native := filepath.Join(t.TempDir(), "native.db")
	mustRun(t, compressing.Home, append(append([]string{}, theirs.save...), plain, "--endpoints", compressing.ClientURL())...)
	mustRun(t, compressing.Home, append(append([]string{}, ours.save...), native, "--native", "--endpoints", compressing.ClientURL())...)
	plainInfo, plainErr := os.Stat(plain)
	nativeInfo, nativeErr := os.Stat(native)
	if plainErr != nil || nativeErr != nil || nativeInfo.Size() > plainInfo.Size()/3 {
		t.Errorf("%d bytes in etcd's form, %d in the native one, %v, %v", plainInfo.Size(), nativeInfo.Size(), plainErr, nativeErr)
	}

	stopAll(from)
	for _, to := range []struct {
		toolset
		file string
	}{{theirs, plain}, {ours, plain}, {ours, native}} {
		g := groupOf(t, to.toolset, 1)
		restoreAll(g, to.toolset, to.file, keepHistory)
		g.Launch()
		g.AwaitReady()
		if got := hashAt(g, 0); got != hash {
			t.Errorf("%s restored %s with %s, and the members had %s", filepath.Base(to.server), filepath.Base(to.file), got, hash)
		}
		stopAll(g)
	}
}
