package fsm

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/kv"
)

// manyKeys is a snapshot where each of 250 keys was written four times, round-robin.
func manyKeys(t *testing.T) *Snapshot {
	t.Helper()
	path := etcdFile(t, 7)
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		for i := range 1000 {
			r := &mvccpb.KeyValue{Key: fmt.Appendf(nil, "n%03d", i*7%250), Value: fmt.Appendf(nil, "%d", i), ModRevision: int64(100 + i), CreateRevision: 100, Version: int64(1 + i/250)}
			enc, err := proto.Marshal(r)
			if err == nil {
				err = tx.Bucket([]byte("key")).Put(recordKeyOf(uint64(100+i), 0, false), enc)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	s, err := OpenSnapshot(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// A request for one key gets the same response as with all keys in memory, with the revision of
// the whole file.
func TestSnapshot_range(t *testing.T) {
	s := manyKeys(t)
	all, err := s.keys(kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()

	for _, r := range []*pb.RangeRequest{
		{Key: []byte("k1")}, // deleted
		{Key: []byte("k2")},
		{Key: []byte("k2"), Revision: 11},
		{Key: []byte("n100")},
		{Key: []byte("n100"), RangeEnd: []byte("n2"), Limit: 3, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD},
		{Key: []byte("n2"), RangeEnd: []byte{0}, MinModRevision: 900},
		{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true},
		{Key: []byte("k2"), Revision: 3},
		{Key: []byte("k2"), Revision: 5000},
	} {
		want, wantErr := all.View().Range(r)
		got, err := s.Range(r)
		if !errors.Is(err, wantErr) || !proto.Equal(got, want) {
			t.Errorf("%v: %v, %v\nwant %v, %v", r, got, err, want, wantErr)
		}
	}

	one, err := s.keys(kv.Options{Within: &pb.RangeRequest{Key: []byte("n100")}})
	if err != nil {
		t.Fatal(err)
	}
	defer one.Close()
	if r, err := one.View().Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil || r.Count != 1 {
		t.Errorf("for one key %d are in memory, %v", r.GetCount(), err)
	}
}

// A scan in many parts returns the same as one request.
func TestSnapshotScan_inParts(t *testing.T) {
	s := manyKeys(t)
	s.sampleEvery = 1
	for _, r := range [][2]string{{"\x00", "\x00"}, {"k", "l"}, {"n050", "n2"}, {"n050", "\x00"}, {"x", "y"}} {
		want, err := s.Range(&pb.RangeRequest{Key: []byte(r[0]), RangeEnd: []byte(r[1])})
		if err != nil {
			t.Fatal(err)
		}

		c, err := s.Scan([]byte(r[0]), []byte(r[1]))
		if err != nil {
			t.Fatal(err)
		}
		if r[0] == "\x00" && (len(c.ends) < 5 || len(c.ends) > maxScanParts) {
			t.Errorf("all keys are read in %d parts", len(c.ends))
		}

		for i := 0; ; i++ {
			got, err := c.Next()
			if err != nil {
				t.Fatal(err)
			}
			if got == nil && i == len(want.Kvs) {
				break
			}
			if got == nil || i == len(want.Kvs) || !proto.Equal(got, want.Kvs[i]) {
				t.Fatalf("%q: key %d of %d is %v", r, i, len(want.Kvs), got)
			}
		}
		c.Close()
	}
}

func TestSnapshot_damaged(t *testing.T) {
	path := etcdFile(t, 7)
	if err := os.Truncate(path, 2*int64(os.Getpagesize())); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSnapshot(path); !errors.Is(err, ErrNotSnapshot) {
		t.Errorf("cut off: %v", err)
	}
	s := manyKeys(t)
	if _, err := s.Range(&pb.RangeRequest{Key: []byte("k2"), Revision: 1}); !errors.Is(err, kv.ErrCompacted) || errors.Is(err, ErrNotSnapshot) {
		t.Errorf("a compacted revision: %v", err)
	}
}
