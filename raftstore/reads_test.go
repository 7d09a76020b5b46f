package raftstore

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Reads that begin while the node closes, or later, end with errStopped or a response. Close
// waits for all their goroutines.
func TestNode_readsWhileClosing(t *testing.T) {
	n := openSingleNode(t, t.TempDir(), &toyMachine{})
	awaitLeadership(t, n)

	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for {
				err := n.ReadIndex(context.Background())
				if errors.Is(err, errStopped) || errors.Is(err, context.Canceled) {
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	readers.Wait()

	n.reads.mu.Lock()
	defer n.reads.mu.Unlock()
	if round := n.reads; round.active || round.next != nil {
		t.Fatal("a round continues after Close")
	}
}

// A round waits longer while more reads come.
func TestReadRounds_gather(t *testing.T) { synctest.Test(t, testGather) }

func testGather(t *testing.T) {
	r := newReadRounds(&Node{ctx: t.Context(), metrics: newNodeMetrics(&Config{})})
	r.join() // in progress

	// gather starts joins reads, and returns how many the next round gathers after a round of the given size and duration.
	gather := func(lastReads int, lastDuration time.Duration, joins int) int {
		var joined sync.WaitGroup
		joined.Go(func() {
			for range joins {
				r.join()
			}
		})

		r.gather(lastReads, lastDuration)
		r.mu.Lock()
		gathered := 0
		if r.next != nil {
			gathered = r.next.reads
		}
		r.mu.Unlock()

		joined.Wait()
		r.startNext()
		r.join()
		return gathered
	}

	const long = time.Minute
	if gathered := gather(1, long, 0); gathered != 0 {
		t.Fatalf("a round after a single read must not wait, but %d joined", gathered)
	}
	if gathered := gather(4, long, 4); gathered != 4 {
		t.Fatalf("%d had joined, want as many as the last round had", gathered)
	}
	if gathered := gather(20, long, 30); gathered < 30 {
		t.Fatalf("%d had joined, want half as many again", gathered)
	}
}

// gatedMachine publishes nothing while its gate is locked.
type gatedMachine struct {
	toyMachine
	gate sync.RWMutex
}

func (m *gatedMachine) Publish() {
	m.gate.RLock()
	defer m.gate.RUnlock()
	m.toyMachine.Publish()
}

// Another member may already have acknowledged an entry that the leader has committed but not applied.
func TestNode_readWaitsForTheLastCommit(t *testing.T) {
	m := &gatedMachine{}
	n := openSingleNode(t, t.TempDir(), m)
	term := awaitLeadership(t, n)
	propose(t, n, term, "applied")

	var proposer sync.WaitGroup
	defer proposer.Wait()
	m.gate.Lock()
	defer m.gate.Unlock()
	proposer.Go(func() { _ = n.Propose(t.Context(), term, []byte("committed")) })
	testkit.Until(t, "the entry is committed", func() bool { return n.CommitIndex() > m.Applied() })

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := n.ReadIndex(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read with entry %d applied and %d committed: %v", m.Applied(), n.CommitIndex(), err)
	}
}
