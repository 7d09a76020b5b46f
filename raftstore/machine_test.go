package raftstore

import (
	"os"
	"testing"

	"github.com/hashicorp/raft"
)

// Raft may commit a batch of which this member has written only the beginning.
func TestApplier_awaitsTheWholeBatch(t *testing.T) {
	const onDisk = 1
	machine := &toyMachine{}
	a := &applier{
		machine: machine,
		awaitDurable: func(index uint64) error {
			if index > onDisk {
				return os.ErrClosed
			}
			return nil
		},
		onCommit: func(uint64) {},
	}
	a.ApplyBatch([]*raft.Log{{Index: onDisk, Term: 1}, {Index: onDisk + 1, Term: 1}})
	if got := machine.Applied(); got > onDisk {
		t.Errorf("entry %d was applied, but is not on disk", got)
	}
}
