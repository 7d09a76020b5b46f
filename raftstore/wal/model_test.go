package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// model is the log as raft must see it.
type model struct {
	t     *testing.T
	rng   *rand.Rand
	disk  *memoryDisk
	store *Log

	logs  []*raft.Log // consecutive
	start uint64
	term  uint64
	// pending is the other state that the log may have after a crash that interrupted a removal.
	pending *model
	reset   bool // the pending state is from a Reset

	mu            sync.Mutex  // guards the fields that the disk's hooks use
	live          *memoryDisk // disk; an earlier process may still use an earlier one
	hookRNG       *rand.Rand  // used by the hooks
	after         *memoryDisk // disk image after the crash
	opsUntilCrash int         // disk operations until the crash; 0: none is planned
}

// crashImage returns the disk as a crash left it, nil if there was none.
func (m *model) crashImage() *memoryDisk {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.after
}

func (m *model) setCrashImage(disk *memoryDisk) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.after = disk
	m.opsUntilCrash = 0
}

// hook returns the callback that runs before each disk operation. It injects latency and the scheduled crash.
func (m *model) hook(disk *memoryDisk) func(string) time.Duration {
	return func(string) time.Duration {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.opsUntilCrash > 0 && disk == m.live {
			if m.opsUntilCrash--; m.opsUntilCrash == 0 {
				m.after = disk.crash(m.hookRNG.IntN(2) == 0)
			}
		}
		return time.Duration(m.hookRNG.IntN(5)) * time.Millisecond
	}
}

func (m *model) end() uint64 {
	if len(m.logs) == 0 {
		return m.start
	}
	return m.logs[len(m.logs)-1].Index
}

func (m *model) copy() *model { return &model{logs: m.logs, start: m.start} }

// open starts a process on the disk.
func (m *model) open() {
	m.mu.Lock()
	m.live = m.disk
	m.mu.Unlock()
	m.disk.setHooks(m.hook(m.disk), nil)
	m.store = openMemory(m.t, m.disk, true)
}

// verifyDisk checks that a disk's log has the entries that the model has, at least up to durable.
func (m *model) verifyDisk(disk Disk, durable uint64) error {
	first, last, err := bounds(disk)
	if err != nil {
		return err
	}
	if last == 0 && durable <= m.start {
		return nil
	}
	if last < durable || last > m.end() {
		return fmt.Errorf("the log ends at %d; %d was durable, %d stored", last, durable, m.end())
	}
	if len(m.logs) > 0 && first != m.logs[0].Index {
		return fmt.Errorf("the log begins at %d, not %d", first, m.logs[0].Index)
	}

	for _, want := range m.logs {
		if want.Index > last {
			break
		}
		var got raft.Log
		if err := disk.GetLog(want.Index, &got); err != nil || !reflect.DeepEqual(*want, got) {
			return fmt.Errorf("entry %d is %v, not %v: %w", want.Index, got, *want, err)
		}
	}
	return nil
}

// restart verifies the disk image from the crash against the model, and reopens the log.
func (m *model) restart() {
	next := m.crashImage()
	durable := m.store.Durable()
	storedStart := uint64(0)
	if raw, _ := next.Get(keyStart); len(raw) == 8 {
		storedStart = binary.LittleEndian.Uint64(raw)
	}

	reset := m.pending != nil && m.pending.reset
	var err error
	if !reset || storedStart != m.start { // opening finishes a Reset whose start index was written
		err = m.verifyDisk(next, durable)
	}
	// An interrupted removal may not have reached the disk. Compare with the state before it.
	if m.pending != nil && (err != nil || (reset && storedStart != m.start)) {
		m.logs = m.pending.logs
		m.start = m.pending.start
		err = m.verifyDisk(next, min(durable, m.end()))
	}
	if err != nil {
		m.t.Fatalf("after a crash: %v", err)
	}

	m.disk = next
	m.pending = nil
	m.setCrashImage(nil)
	m.open()

	last := m.store.Durable()
	for len(m.logs) > 0 && m.end() > last {
		m.logs = m.logs[:len(m.logs)-1]
	}
	m.term++
}

// restartIfCrashed takes an operation's error, and reports whether the process crashed.
func (m *model) restartIfCrashed(err error) bool {
	if err == nil && m.crashImage() == nil {
		return false
	}
	if m.crashImage() == nil || (err != nil && !errors.Is(err, errCrashed)) {
		m.t.Fatal(err)
	}
	m.restart()
	return true
}

// step does one thing that raft might do.
func (m *model) step() {
	s := m.store
	switch m.rng.IntN(12) {
	case 0, 1, 2, 3: // an append
		logs := entries(m.end()+1, m.end()+1+m.rng.Uint64N(5), m.term)
		if m.rng.IntN(8) == 0 {
			logs[0].Type = raft.LogConfiguration
		}

		err := s.StoreLogs(logs)
		m.logs = append(m.logs[:len(m.logs):len(m.logs)], logs...)
		if !m.restartIfCrashed(err) && logs[0].Type == raft.LogConfiguration && s.Durable() < logs[0].Index {
			m.t.Fatal("a configuration is not durable")
		}
	case 4: // a conflict
		if len(m.logs) > 0 {
			keep := m.rng.IntN(len(m.logs))
			before := m.copy()
			lo, hi := m.logs[keep].Index, m.end()
			m.logs = m.logs[:keep:keep]
			if keep == 0 {
				m.start = lo - 1
			}

			m.pending = before
			m.restartIfCrashed(s.DeleteRange(lo, hi))
			m.pending = nil
			m.term++
		}
	case 5: // a truncation
		if len(m.logs) > 1 {
			drop := 1 + m.rng.IntN(len(m.logs)-1)
			before := m.copy()
			lo, hi := m.logs[0].Index, m.logs[drop-1].Index
			m.logs = m.logs[drop:]
			m.pending = before
			m.restartIfCrashed(s.DeleteRange(lo, hi))
			m.pending = nil
		}
	case 6: // a flush
		want := m.end()
		if !m.restartIfCrashed(s.Flush(s.last.Load(), nil)) && s.Durable() < want {
			m.t.Fatalf("flushed, and %d of %d are durable", s.Durable(), want)
		}
	case 7: // a wait for durability
		if index := s.Durable() + m.rng.Uint64N(3); index <= m.end() {
			m.restartIfCrashed(s.AwaitDurable(index, nil))
		}
	case 8: // an install
		if m.rng.IntN(4) == 0 {
			before := m.copy()
			after := max(m.start+1, m.end()-min(m.end(), m.rng.Uint64N(20))+m.rng.Uint64N(5))
			if len(m.logs) > 0 {
				after = max(after, m.logs[0].Index)
			}

			m.start = after
			m.logs = nil
			m.pending = before
			before.reset = true
			m.restartIfCrashed(s.Reset(m.start))
			m.pending = nil
		}
	case 9:
		if m.rng.IntN(4) == 0 { // an orderly stop
			m.mu.Lock()
			m.opsUntilCrash = 0 // cancel a scheduled crash that has not happened yet
			m.mu.Unlock()
			if m.crashImage() == nil {
				must(m.t, s.Close())
				m.setCrashImage(m.disk.crash(false))
				if err := m.verifyDisk(m.crashImage(), m.end()); err != nil {
					m.t.Fatalf("after Close: %v", err)
				}
			}
			m.restart()
		}
	case 10: // schedule a crash
		m.mu.Lock()
		if m.opsUntilCrash == 0 && m.after == nil {
			m.opsUntilCrash = 1 + m.rng.IntN(4)
		}
		m.mu.Unlock()
	case 11: // let background writes run
		time.Sleep(time.Duration(m.rng.IntN(8)) * time.Millisecond)
		if m.crashImage() != nil {
			m.restart()
		}
	}
}

// check compares the log with the model.
func (m *model) check() {
	first, last, _ := m.store.Span()
	if len(m.logs) == 0 && first == 0 && m.store.Start() == m.start {
		return
	}
	if len(m.logs) == 0 || first != m.logs[0].Index || last != m.end() {
		m.t.Fatalf("the log is %d to %d, start %d; want %d entries up to %d", first, last, m.store.Start(), len(m.logs), m.end())
	}
	want := m.logs[m.rng.IntN(len(m.logs))]
	var got raft.Log
	if err := m.store.GetLog(want.Index, &got); m.crashImage() == nil && (err != nil || !reflect.DeepEqual(*want, got)) {
		m.t.Fatalf("entry %d is %v, not %v: %v", want.Index, got, *want, err)
	}
	if m.store.Durable() > m.end() {
		m.t.Fatalf("durable index %d is beyond the last index %d", m.store.Durable(), m.end())
	}
}

// The log always has the entries that raft has stored. After a failure of the process or the
// power it has at least those that were reported as durable.
func TestLog_model(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 1)), hookRNG: rand.New(rand.NewPCG(seed, 2)), disk: newMemoryDisk(), term: 1}
			m.open()
			m.store.cache.limit = 10 * sizeOverhead // most reads are from the disk
			for range 200 {
				m.step()
				m.check()
			}
			if t.Failed() {
				t.Logf("seed %d", seed)
			}
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}
