package wal

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// BenchmarkLog_store writes groups of entries, each with one write and one sync.
func BenchmarkLog_store(b *testing.B) {
	for _, group := range []int{1, 10, 100} {
		b.Run(fmt.Sprint(group), func(b *testing.B) {
			s, err := Open(b.TempDir(), Options{})
			must(b, err)
			defer s.Close()

			b.ReportAllocs()
			data := make([]byte, 1000)
			index := uint64(0)
			for b.Loop() {
				logs := make([]*raft.Log, group)
				for i := range logs {
					index++
					logs[i] = &raft.Log{Index: index, Term: 1, Data: data, Extensions: RecordCommit(index - 1)}
				}
				must(b, s.StoreLogs(logs))
			}
		})
	}
}
