package kvdiff

import (
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/lease"
	"google.golang.org/protobuf/proto"
)

// The stores differ in one field: with keys_only, etcd 3.7 omits the lease unless it sorts by
// value. conclave always returns it, as earlier versions of etcd do.
func TestStores_keysOnlyDiffersInTheLease(t *testing.T) {
	const id = 77
	dir := t.TempDir()
	conclave, err := openConclave(filepath.Join(dir, "conclave"))
	if err != nil {
		t.Fatal(err)
	}
	p := &storePair{t: t, etcd: openEtcd(filepath.Join(dir, "etcd")), conclave: conclave}
	defer func() { p.must(p.etcd.close()); p.must(conclave.db.Close()) }()

	p.etcd.lessor.(*lease.FakeLessor).LeaseSet[id] = struct{}{}
	b := conclave.kv.NewBatch()
	p.must(b.Grant(id, 600))
	conclave.freeze(b)
	p.compareResponses(&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: id})

	p.compareResponses(&pb.RangeRequest{Key: []byte("k"), KeysOnly: true, SortTarget: pb.RangeRequest_VALUE})
	for _, end := range []string{"", "z"} {
		req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte(end), KeysOnly: true}
		if end == "" {
			req.RangeEnd = nil
		}

		want, err := p.etcd.do(req)
		p.must(err)
		got, err := conclave.do(req)
		p.must(err)

		theirs := want.(*pb.RangeResponse).Kvs[0]
		if theirs.Lease != 0 {
			t.Error("etcd returns the lease: update docs/api.md")
		}
		if theirs.Lease = id; !proto.Equal(got, want) {
			t.Errorf("%v\ngot  %v\nwant %v", req, got, want)
		}
	}
}
