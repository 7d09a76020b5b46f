package raftstore

import (
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// If a batch was not applied because raft is being stopped, no later batch is applied either.
// Otherwise the next instance would consider both applied.
func TestApplier_stopLeavesNoGap(t *testing.T) {
	machine := &toyMachine{}
	quit := make(chan struct{})
	disk := newSimDisk(1)
	logs := openSim(t, disk)
	if err := logs.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}); err != nil {
		t.Fatal(err)
	}

	logs.WriteBehind(nil)
	disk.hang()
	if err := logs.StoreLogs([]*raft.Log{{Index: 3}, {Index: 4}}); err != nil {
		t.Fatal(err)
	}

	a := &applier{
		machine:      machine,
		awaitDurable: func(index uint64) error { return logs.AwaitDurable(index, quit) },
		onCommit:     func(uint64) {},
		log:          zerolog.Nop(),
	}

	close(quit)
	a.ApplyBatch([]*raft.Log{{Index: 3, Term: 1, Data: []byte("3")}}) // of a log that is durable up to 2
	disk.release()
	if err := logs.Flush(4, nil); err != nil { // the write in progress has ended
		t.Fatal(err)
	}

	a.ApplyBatch([]*raft.Log{{Index: 4, Term: 1, Data: []byte("4")}})
	if machine.Applied() != 0 {
		t.Fatalf("applied up to %d, and entry 3 is missing", machine.Applied())
	}
}

// lockOf returns the lock of a log. Only the next test holds it from outside.
func lockOf(l *wal.Log) sync.Locker {
	return (*sync.RWMutex)(reflect.ValueOf(l).Elem().FieldByName("mu").Addr().UnsafePointer())
}

// The same if raft is stopped just when a write ends for which many batches have waited. The
// test holds the log's lock to make that moment long.
func TestNode_stopAtTheEndOfAWrite(t *testing.T) {
	const batches = 40
	rounds := testkit.Cases(10, 50)
	for round := range rounds {
		runScenario(t, 3, func(t *testing.T, s *simulation) {
			lead, term := s.leader(t)
			follower := s.others(lead)[0]
			propose(t, lead.node, term, "x")
			s.awaitApplied(t, s.runs(), "x")
			time.Sleep(simElection)

			disk := follower.disk
			logs := follower.node.logs
			disk.mu.Lock()
			disk.delay = 0
			disk.mu.Unlock()
			disk.hang()

			propose(t, lead.node, term, "first") // is being written alone
			time.Sleep(20 * time.Millisecond)
			for i := range batches { // will be written as one group, and are committed one by one
				propose(t, lead.node, term, fmt.Sprint("n", i))
			}
			time.Sleep(20 * time.Millisecond)

			// Let the current write finish, and make the next one hang.
			rearmHang := func() (hung chan struct{}) {
				disk.mu.Lock()
				defer disk.mu.Unlock()
				hung, disk.hung = disk.hung, make(chan struct{})
				return hung
			}
			close(rearmHang())
			s.awaitApplied(t, []*simRun{follower}, "first") // the next group is being written

			// Finish that write and begin the restart while the log is locked. The loops yield instead of sleeping, because
			// fake time does not advance while a goroutine waits for a mutex.
			lock := lockOf(logs)
			lock.Lock()
			disk.mu.Lock()
			close(disk.hung)
			disk.hung = nil
			disk.mu.Unlock()
			for range 2000 {
				runtime.Gosched()
			}

			restarted := make(chan error)
			go func() { restarted <- follower.node.restart("a test", nil) }()
			for range 2000 {
				runtime.Gosched()
			}
			lock.Unlock()
			if err := <-restarted; err != nil {
				t.Fatal(err)
			}

			propose(t, lead.node, term, "last")
			s.awaitApplied(t, []*simRun{follower}, "last")
			var missing []int
			for i := range batches {
				if !follower.machine.has(fmt.Sprint("n", i)) {
					missing = append(missing, i)
				}
			}
			if missing != nil {
				t.Errorf("round %d: a member applied the last entry, but skipped %v", round, missing)
			}
		})
		if t.Failed() {
			return
		}
	}
}
