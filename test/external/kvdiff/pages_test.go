package kvdiff

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// pagedKeys is enough for an index of three levels.
const pagedKeys = 3000

func pagedKey(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }

// putRun returns a transaction that puts n consecutive keys.
func putRun(first, n int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for i := range n {
		put := &pb.PutRequest{Key: pagedKey(first + i), Value: []byte("v")}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	return txn
}

// Several lists at fixed revisions advance page by page, between writes all over their range, compactions and
// restarts. Some lists end because their revision is compacted.
func TestStores_samePages(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { comparePagedLists(t, seed) })
	}
}

func comparePagedLists(t *testing.T, seed uint64) {
	dir := t.TempDir()
	conclave, err := openConclave(filepath.Join(dir, "conclave"))
	if err != nil {
		t.Fatal(err)
	}
	p := &storePair{t: t, etcd: openEtcd(filepath.Join(dir, "etcd")), conclave: conclave}
	defer func() { p.must(p.etcd.close()); p.must(conclave.db.Close()) }()

	rnd := rand.New(rand.NewPCG(seed, 8))
	p.compareResponses(putRun(0, pagedKeys))

	var lists []*pb.RangeRequest
	for step := 1; step <= 400; step++ {
		if step%5 == 1 {
			lists = append(lists, &pb.RangeRequest{
				Key: pagedKey(rnd.IntN(pagedKeys / 2)), RangeEnd: pagedKey(pagedKeys - rnd.IntN(pagedKeys/2)),
				Revision: conclave.rev(), Limit: 20 + rnd.Int64N(60), KeysOnly: rnd.IntN(2) == 0,
			})
		}

		p.writeRun(rnd)
		if step%40 == 0 {
			p.compareResponses(&pb.CompactionRequest{Revision: conclave.rev() - rnd.Int64N(20)})
			p.must(conclave.hash()) // lets the following writes prune
		}
		if step%150 == 0 {
			p.must(conclave.flush())
			p.must(conclave.load())
		}

		lists = slices.DeleteFunc(lists, p.comparePage)
	}

	p.must(conclave.pruneAndFlush())
	p.must(conclave.db.View(conclave.kv.Check))
}

// writeRun puts or deletes one key, or sometimes many consecutive ones.
func (p *storePair) writeRun(rnd *rand.Rand) {
	p.t.Helper()
	first := rnd.IntN(pagedKeys)
	n := 1
	if rnd.IntN(4) == 0 {
		n += rnd.IntN(200)
	}

	if rnd.IntN(2) == 0 {
		p.compareResponses(putRun(first, n))
	} else {
		p.compareResponses(&pb.DeleteRangeRequest{Key: pagedKey(first), RangeEnd: pagedKey(first + n)})
	}
}

// comparePage compares the next page of a list, and moves the request past it.
func (p *storePair) comparePage(list *pb.RangeRequest) (finished bool) {
	p.t.Helper()
	p.compareResponses(list)
	p.compareResponses(&pb.RangeRequest{Key: list.Key, RangeEnd: list.RangeEnd, Revision: list.Revision, CountOnly: true})

	page, err := p.conclave.kv.View().Range(list)
	if err != nil || !page.More { // etcd has returned the same error
		return true
	}
	list.Key = append(slices.Clone(page.Kvs[len(page.Kvs)-1].Key), 0)
	return false
}
