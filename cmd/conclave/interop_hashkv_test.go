//go:build interop

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// For snapshots of etcd 3.4 to 3.7, conclave under the name etcdutl prints etcdutl's hash.
func TestHashKV_asEtcdutl(t *testing.T) {
	t.Parallel()
	places, err := filepath.Glob("../../test/snapshots/testdata/etcd-*")
	if err != nil || len(places) != 4 {
		t.Fatalf("snapshots are in %v, %v", places, err)
	}
	for _, place := range places {
		file := gunzipToTemp(t, filepath.Join(place, "snapshot.db.gz"))
		theirs := gunzipToTemp(t, filepath.Join(place, "snapshot.db.gz")) // etcdutl writes to it
		for _, line := range []string{"-w simple", "-w json", "-w fields", "-w table", "-w protobuf", "--rev 29", "--rev 5", "--rev 9999", "second"} {
			want := call(t, realTool(t, "etcdutl"), "", "", append([]string{"hashkv", theirs}, words(line)...)...)
			got := call(t, "etcdutl", "", "", append([]string{"hashkv", file}, words(line)...)...)
			outputDiffers := got.stdout != want.stdout && !strings.Contains(want.stdout, "Usage")
			if got.code != want.code || outputDiffers {
				t.Errorf("%s %s: %+v, the real one answers %+v", place, line, got, want)
			}
		}
	}
}
