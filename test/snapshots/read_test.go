package snapshots

import (
	"errors"
	"reflect"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/offline"
)

// Reading the snapshot file without a restore returns the same keys as etcd did, at every revision.
func TestRead_ofRealEtcd(t *testing.T) {
	for _, minor := range minors {
		t.Run(minor, func(t *testing.T) {
			t.Parallel()
			r, path := load(t, minor)
			file, err := offline.OpenSnapshotFile(path)
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()

			all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
			for all.Revision = r.Compacted; all.Revision <= r.Revision; all.Revision++ {
				got, err := file.Range(all)
				if err != nil {
					t.Fatal(err)
				}
				if want := r.state(all.Revision); !reflect.DeepEqual(newKeyValues(got.Kvs), want) {
					t.Errorf("at revision %d\n%+v\nwant\n%+v", all.Revision, newKeyValues(got.Kvs), want)
				}
			}

			if all.Revision = r.Compacted - 1; all.Revision > 0 {
				if _, err := file.Range(all); !errors.Is(err, kv.ErrCompacted) {
					t.Errorf("before the compaction: %v", err)
				}
			}

			for _, want := range r.state(r.Revision) {
				got, err := file.Range(&pb.RangeRequest{Key: []byte(want.Key)})
				if err != nil || len(got.Kvs) != 1 || newKeyValue(got.Kvs[0]) != want {
					t.Errorf("%v, %v, want %+v", got, err, want)
				}
			}
		})
	}
}
