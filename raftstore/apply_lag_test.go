package raftstore

import (
	"errors"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// pausedMachine applies no large command until resume is closed.
type pausedMachine struct {
	toyMachine
	resume chan struct{}
}

func (m *pausedMachine) Command(index, term uint64, appended int64, data []byte) {
	if len(data) > 1<<10 {
		<-m.resume
		data = nil
	}
	m.toyMachine.Command(index, term, appended, data)
}

func TestTransport_delaysAcknowledgementsWhileApplyLags(t *testing.T) {
	machine := &pausedMachine{resume: make(chan struct{})}
	resume := sync.OnceFunc(func() { close(machine.resume) })
	defer resume()
	n := openSingleNode(t, t.TempDir(), machine, func(c *Config) { c.ElectionTimeout *= 10 })
	awaitLeadership(t, n)

	data := make([]byte, maxApplyLag/8)
	commit := func(entries uint64) {
		want := n.raft().LastIndex() + entries
		for range entries {
			n.raft().Apply(data, 0)
		}
		testkit.Until(t, "the commit", func() bool { return min(n.raft().CommitIndex(), n.logs.Durable()) >= want })
	}

	closed := &Transport{node: n, local: localReplica{n.logs, n}, done: make(chan struct{})} // it fails instead of waiting
	close(closed.done)

	commit(4)
	if err := closed.awaitStored(n.logs.Durable()); err != nil {
		t.Fatalf("with a small lag: %v", err)
	}

	commit(6)
	if err := closed.awaitStored(n.logs.Durable()); !errors.Is(err, errTransportClosed) {
		t.Fatalf("with a lag of %d bytes: %v", n.applyLag(), err)
	}

	resume()
	if err := n.raft().transport.awaitStored(n.logs.Durable()); err != nil || n.applyLag() > maxApplyLag {
		t.Fatalf("with a lag of %d bytes: %v", n.applyLag(), err)
	}
}
