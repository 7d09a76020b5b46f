package raftstore

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// countingMachine counts the calls that replay makes.
type countingMachine struct {
	*toyMachine
	published, committed int
}

func (m *countingMachine) Publish() {
	m.published++
	m.toyMachine.Publish()
}

func (m *countingMachine) CommitDue() error {
	m.committed++
	return nil
}

// A long log is replayed in bounded memory, because the Machine publishes and writes its state
// file during the replay.
func TestReplay_bounded(t *testing.T) {
	b := newSimDisk(1)
	const entries = 80
	data := make([]byte, replayBatchBytes)
	for i := uint64(1); i <= entries; i++ {
		if err := b.StoreLog(&raft.Log{Index: i, Term: 1, Data: data, Extensions: wal.RecordCommit(i - 1)}); err != nil {
			t.Fatal(err)
		}
	}
	m := &countingMachine{toyMachine: &toyMachine{}}
	if err := replay(m, openSim(t, b), func(uint64, *conclavepb.Configuration) {}, zerolog.Nop()); err != nil {
		t.Fatal(err)
	}
	if m.Applied() != entries-1 || m.published != entries-1 || m.committed != entries-1 {
		t.Errorf("applied %d, published %d times, written %d times", m.Applied(), m.published, m.committed)
	}
}
