package kv

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// BenchmarkView_pagedList measures the keys of a list at a fixed revision, in pages of 500. One key in
// a hundred, spread over the range, has been updated or deleted since that revision.
func BenchmarkView_pagedList(b *testing.B) {
	for _, keys := range []int{20_000, 200_000} {
		f := filledFixture(b, keys)
		rev := f.s.View().Rev()

		for i := 0; i < keys; i += 100 {
			f.put(string(benchKey(i)), "v")
		}
		f.flushAll()
		b.Run(fmt.Sprintf("keys=%d/updated", keys), func(b *testing.B) { benchmarkPages(b, f.s.View(), rev) })

		for i := 0; i < keys; i += 100 {
			f.del(string(benchKey(i)), "")
		}
		f.flushAll()
		b.Run(fmt.Sprintf("keys=%d/deleted", keys), func(b *testing.B) { benchmarkPages(b, f.s.View(), rev) })
	}
}

func benchmarkPages(b *testing.B, v *View, rev int64) {
	const limit = 500
	for b.Loop() {
		for first, more := 0, true; more; first += limit {
			page, err := v.Range(&pb.RangeRequest{Key: benchKey(first), RangeEnd: []byte{0}, Revision: rev, Limit: limit, KeysOnly: true})
			if err != nil {
				b.Fatal(err)
			}
			more = page.More
		}
	}
}

// BenchmarkView_listOptions measures lists of 30,000 keys. Each key has been written since the old revision.
func BenchmarkView_listOptions(b *testing.B) {
	const keys = 30_000
	f := filledFixture(b, keys)
	old := f.s.View().Rev()
	for _, i := range rand.New(rand.NewPCG(5, 6)).Perm(keys) {
		f.put(string(benchKey(i)), string(make([]byte, 256)))
	}
	f.flushAll()

	for name, r := range map[string]*pb.RangeRequest{
		"keys":        {KeysOnly: true},
		"keys-sorted": {KeysOnly: true, SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND},
		"keys-old":    {KeysOnly: true, Revision: old},
		"values-old":  {Revision: old},
	} {
		r.Key = benchKey(0)
		r.RangeEnd = []byte{0}
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if resp, err := f.s.View().Range(r); err != nil || len(resp.Kvs) != keys {
					b.Fatal(err)
				}
			}
		})
	}
}
