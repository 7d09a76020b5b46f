package wal

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const slowWrite = 10 * time.Millisecond

func slowWriteDelay(string) time.Duration { return slowWrite }

// Entries can be read at once, and are durable later. Entries that come while a group is being
// written form one group.
func TestLog_groups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		b.setHooks(slowWriteDelay, nil)

		start := time.Now()
		for i := uint64(1); i <= 100; i++ {
			must(t, s.StoreLogs(entries(i, i, 1)))
			synctest.Wait()
		}

		var l raft.Log
		if last, _ := s.LastIndex(); time.Since(start) > 0 || last != 100 || s.GetLog(77, &l) != nil || l.Index != 77 {
			t.Errorf("after %v the log ends at %d, read %d", time.Since(start), last, l.Index)
		}
		if s.Durable() != 0 {
			t.Errorf("%d is durable before anything was written", s.Durable())
		}

		if err := s.AwaitDurable(1, nil); err != nil || s.Durable() != 1 || time.Since(start) != slowWrite {
			t.Errorf("%v: %d is durable after %v", err, s.Durable(), time.Since(start))
		}
		if err := s.Flush(s.last.Load(), nil); err != nil || s.Durable() != 100 || b.writes != 2 {
			t.Errorf("%v: %d is durable after %d writes", err, s.Durable(), b.writes)
		}
	})
}

// A membership takes effect when it is stored, so it is durable then.
func TestLog_configurationIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		b.setHooks(slowWriteDelay, nil)
		logs := entries(1, 3, 1)
		logs[1].Type = raft.LogConfiguration
		for _, l := range logs[:2] {
			must(t, s.StoreLog(l))
		}
		if s.Durable() != 2 {
			t.Errorf("%d is durable", s.Durable())
		}
		if err := s.StoreLog(logs[2]); err != nil || s.Durable() != 2 {
			t.Errorf("%v: %d is durable", err, s.Durable())
		}
	})
}

// After a failed write no wait succeeds, and all waits end.
func TestLog_waitersOfFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		fatal := 0
		s.fatal = func(error) { fatal++ }
		broken := errors.New("broken")
		b.setHooks(slowWriteDelay, func(string) error { return broken })
		must(t, s.StoreLogs(entries(1, 2, 1)))

		answers := make(chan error, 3)
		go func() { answers <- s.AwaitDurable(1, nil) }()
		go func() { answers <- s.AwaitDurable(9, nil) }()
		go func() { answers <- s.Flush(s.last.Load(), nil) }()
		for range 3 {
			if err := <-answers; !errors.Is(err, broken) {
				t.Errorf("a waiter got %v", err)
			}
		}

		b.setHooks(nil, nil)
		if err := s.StoreLogs(entries(3, 3, 1)); !errors.Is(err, broken) {
			t.Errorf("stored after a failure: %v", err)
		}
		synctest.Wait()
		if fatal != 1 || s.Durable() != 0 || b.writes != 0 {
			t.Errorf("fatal %d times, %d durable, %d writes", fatal, s.Durable(), b.writes)
		}
	})
}

// A tail that is removed while it is queued or being written does not stay on the disk, and a
// Flush that waits for it ends.
func TestLog_tailRemovedInQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		b.setHooks(slowWriteDelay, nil)
		for i := uint64(1); i <= 6; i++ { // 1 is being written, the rest is queued
			must(t, s.StoreLogs(entries(i, i, 1)))
			synctest.Wait()
		}

		flushed := make(chan error, 1)
		go func() { flushed <- s.Flush(s.last.Load(), nil) }()
		synctest.Wait()

		must(t, s.DeleteRange(3, 6))
		must(t, s.StoreLogs(entries(3, 4, 2)))
		if err := <-flushed; err != nil || s.Durable() < 2 {
			t.Errorf("flush of removed entries: %v at %d", err, s.Durable())
		}

		time.Sleep(slowWrite / 2) // 3 and 4 are being written
		must(t, s.DeleteRange(4, 4))
		if last, _ := b.LastIndex(); last != 3 || s.Durable() != 3 {
			t.Errorf("the disk's log ends at %d, %d is durable", last, s.Durable())
		}
		var l raft.Log
		if err := b.GetLog(3, &l); err != nil || l.Term != 2 {
			t.Errorf("entry 3 is of term %d: %v", l.Term, err)
		}
	})
}

// Removing the head leaves the rest of the cache in place.
func TestLog_headRemovedKeepsCache(t *testing.T) {
	b := newMemoryDisk()
	s := openMemory(t, b, true)
	must(t, s.StoreLogs(entries(1, 100, 1)))
	must(t, s.DeleteRange(1, 50))
	var l raft.Log
	if err := s.GetLog(50, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("entry 50 after its removal: %v", err)
	}
	if first, last, bytes := s.Span(); first != 51 || last != 100 || bytes <= 0 || s.cache.get(51) == nil {
		t.Errorf("%d to %d, %d bytes, cached %v", first, last, bytes, s.cache.get(51))
	}
}

// The queue is bounded: StoreLogs waits until there is room.
func TestLog_queueBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		b.setHooks(slowWriteDelay, nil)

		data := make([]byte, groupBytes)
		start := time.Now()
		for i := uint64(1); i <= 3*queueBytes/groupBytes; i++ {
			must(t, s.StoreLog(&raft.Log{Index: i, Data: data}))
			s.mu.RLock()
			queued := s.queued
			s.mu.RUnlock()
			if queued > queueBytes {
				t.Fatalf("%d bytes are queued", queued)
			}
		}

		if time.Since(start) == 0 {
			t.Error("never waited")
		}
	})
}

// An orderly stop loses nothing that was stored.
func TestLog_closeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		b.setHooks(slowWriteDelay, nil)
		for i := uint64(1); i <= 5; i++ {
			must(t, s.StoreLogs(entries(i, i, 1)))
			synctest.Wait() // the first is being written
		}

		late := make(chan error, 1)
		go func() { late <- s.AwaitDurable(6, nil) }()
		must(t, s.Close())
		if err := <-late; !errors.Is(err, errClosed) {
			t.Errorf("waiting for what nobody stored: %v", err)
		}

		if last, _ := b.crash(false).LastIndex(); last != 5 {
			t.Errorf("closed, and the log ends at %d", last)
		}
		if err := s.StoreLogs(entries(6, 6, 1)); !errors.Is(err, errClosed) {
			t.Errorf("stored after Close: %v", err)
		}
	})
}

// A wait ends when its quit channel is closed, and leaves nothing behind.
func TestLog_awaitQuit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openMemory(t, newMemoryDisk(), true)
		quit := make(chan struct{})
		close(quit)
		if err := s.AwaitDurable(7, quit); !errors.Is(err, errQuit) {
			t.Errorf("got %v", err)
		}
		if len(s.waits) != 0 {
			t.Errorf("%d waits are left", len(s.waits))
		}
	})
}

// Stuck returns how long a write has hung, for every kind of write.
func TestLog_stuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		must(t, s.StoreLogs(entries(1, 3, 1)))
		must(t, s.Flush(s.last.Load(), nil))

		b.setHooks(func(string) time.Duration { return time.Hour }, nil)
		for name, hang := range map[string]func(){
			opStoreLogs:   func() { s.StoreLog(&raft.Log{Index: 4, Type: raft.LogConfiguration}) },
			opDeleteRange: func() { s.DeleteRange(1, 2) },
			opSet:         func() { s.SetUint64(keyCurrentTerm, 2) },
		} {
			done := make(chan struct{})
			go func() { defer close(done); hang() }()
			time.Sleep(time.Minute)
			if stuck := s.Stuck(); stuck != time.Minute {
				t.Errorf("%s hangs for a minute, not %v", name, stuck)
			}

			<-done
			if stuck := s.Stuck(); stuck != 0 {
				t.Errorf("%s has ended, and is stuck for %v", name, stuck)
			}
		}
	})
}

// If a crash interrupts a Reset after it has recorded its index, the next Open finishes it.
func TestLog_resetInterrupted(t *testing.T) {
	for _, op := range []string{opSet, opDeleteRange} {
		b := newMemoryDisk()
		s := openMemory(t, b, true)
		must(t, s.StoreLogs(entries(1, 9, 1)))
		must(t, s.Flush(s.last.Load(), nil))

		var crashed *memoryDisk
		b.setHooks(nil, func(o string) error {
			if o == op {
				crashed = b.crash(false)
			}
			return nil
		})
		if err := s.Reset(5); err == nil {
			t.Fatal("no crash")
		}

		reopened := openMemory(t, crashed, true)
		first, last, _ := reopened.Span()
		if op == opSet && (first != 1 || last != 9 || reopened.Start() != 0) {
			t.Errorf("crash before the mark: %d to %d, start %d", first, last, reopened.Start())
		}
		if op == opDeleteRange && (first != 0 || reopened.Start() != 5 || reopened.Durable() != 5) {
			t.Errorf("crash after the mark: %d to %d, start %d, durable %d", first, last, reopened.Start(), reopened.Durable())
		}

		must(t, reopened.Reset(5))
		if err := reopened.StoreLogs(entries(7, 7, 2)); !errors.Is(err, errGap) {
			t.Errorf("the log continues with 7 after 5: %v", err)
		}
		if err := reopened.StoreLogs(entries(6, 7, 2)); err != nil {
			t.Errorf("the log does not continue: %v", err)
		}
	}
}

// An entry that is in the log but cannot be read from the disk is fatal.
func TestLog_unreadableEntry(t *testing.T) {
	b := newMemoryDisk()
	must(t, b.StoreLogs(entries(1, 3, 1)))
	s := openMemory(t, b, true)
	fatal := 0
	s.fatal = func(error) { fatal++ }

	b.mu.Lock()
	b.logs = b.logs[:2]
	b.mu.Unlock()

	var l raft.Log
	if err := s.GetLog(4, &l); !errors.Is(err, raft.ErrLogNotFound) || fatal != 0 {
		t.Errorf("entry 4: %v, fatal %d", err, fatal)
	}
	if err := s.GetLog(3, &l); err == nil || fatal != 1 {
		t.Errorf("entry 3: %v, fatal %d", err, fatal)
	}
}
