package wal

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Operations of a memoryDisk, as its hooks see them.
const (
	opStoreLogs   = "StoreLogs"
	opDeleteRange = "DeleteRange"
	opSet         = "Set"
)

var errCrashed = errors.New("disk has crashed")

// memoryDisk is a Disk in memory. A write is durable when its call returns. A crash during the
// call may keep or lose it.
//
// Before an operation takes effect, the disk sleeps for delay (with time.Sleep, so that it works
// with synctest) and calls fail, without holding its lock. Nil hooks do nothing. They are set
// before use, or with hooks. The disk keeps a copy of each entry, so that a test notices if a
// stored entry is changed.
type memoryDisk struct {
	mu       sync.Mutex
	first    uint64 // index of logs[0]
	logs     []*raft.Log
	stable   map[string][]byte
	inFlight []*raft.Log // of a StoreLogs that has not returned
	down     error       // returned by every call once set
	delay    func(op string) time.Duration
	fail     func(op string) error
	writes   int // StoreLogs that succeeded
}

var _ Disk = (*memoryDisk)(nil)

func newMemoryDisk() *memoryDisk { return &memoryDisk{stable: map[string][]byte{}} }

// setHooks replaces delay and fail.
func (b *memoryDisk) setHooks(delay func(string) time.Duration, fail func(string) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delay = delay
	b.fail = fail
}

// crash ends this disk, and calls in progress fail. It returns the disk that the next process
// finds. That has all synced writes, and also the group that was being written if kept reports
// that it reached the disk.
func (b *memoryDisk) crash(kept bool) *memoryDisk {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.down = errCrashed
	next := newMemoryDisk()
	next.first = b.first
	next.logs = slices.Clone(b.logs)
	next.stable = maps.Clone(b.stable)
	if kept && len(b.inFlight) > 0 {
		next.append(b.inFlight)
	}
	return next
}

// Close ends the use of the disk. After it, crash returns the disk to open again.
func (b *memoryDisk) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.down = errors.New("disk is closed")
	return nil
}

// runHooks runs the hooks of op. The caller holds b.mu, which is released while they run.
func (b *memoryDisk) runHooks(op string) error {
	delay := b.delay
	fail := b.fail
	b.mu.Unlock()
	defer b.mu.Lock()
	if delay != nil {
		if d := delay(op); d > 0 {
			time.Sleep(d)
		}
	}
	if fail != nil {
		return fail(op)
	}
	return nil
}

// change runs op and applies its effect, unless the disk ended meanwhile.
func (b *memoryDisk) change(op string, effect func() error) error {
	if b.down != nil {
		return b.down
	}
	if err := b.runHooks(op); err != nil {
		return err
	}
	if b.down != nil {
		return b.down
	}
	return effect()
}

func (b *memoryDisk) StoreLogs(logs []*raft.Log) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, l := range logs {
		gapInBatch := i > 0 && l.Index != logs[i-1].Index+1
		gapBeforeBatch := i == 0 && len(b.logs) > 0 && l.Index != b.last()+1
		if gapInBatch || gapBeforeBatch {
			return fmt.Errorf("entry %d does not follow", l.Index)
		}
	}
	b.inFlight = logs
	defer func() { b.inFlight = nil }()
	return b.change(opStoreLogs, func() error {
		b.writes++
		b.append(logs)
		return nil
	})
}

func (b *memoryDisk) append(logs []*raft.Log) {
	if len(b.logs) == 0 {
		b.first = logs[0].Index
	}
	for _, l := range logs {
		c := *l
		c.Data = bytes.Clone(l.Data)
		c.Extensions = bytes.Clone(l.Extensions)
		b.logs = append(b.logs, &c)
	}
}

func (b *memoryDisk) last() uint64 { return b.first + uint64(len(b.logs)) - 1 }

func (b *memoryDisk) FirstIndex() (uint64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.logs) == 0 {
		return 0, b.down
	}
	return b.first, b.down
}

func (b *memoryDisk) LastIndex() (uint64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.logs) == 0 {
		return 0, b.down
	}
	return b.last(), b.down
}

func (b *memoryDisk) GetLog(index uint64, l *raft.Log) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.down != nil {
		return b.down
	}
	if len(b.logs) == 0 || index < b.first || index > b.last() {
		return raft.ErrLogNotFound
	}
	*l = *b.logs[index-b.first]
	return nil
}

// DeleteRange removes entries from either end, as files do.
func (b *memoryDisk) DeleteRange(lo, hi uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.change(opDeleteRange, func() error {
		switch {
		case len(b.logs) == 0 || lo > hi || hi < b.first || lo > b.last():
			return nil
		case lo <= b.first && hi >= b.last():
			b.logs = nil
		case lo <= b.first:
			b.logs = slices.Clone(b.logs[hi-b.first+1:])
			b.first = hi + 1
		case hi >= b.last():
			b.logs = slices.Clone(b.logs[:lo-b.first])
		default:
			return errors.New("neither the head nor the tail")
		}
		return nil
	})
}

func (b *memoryDisk) SetAll(settings []Setting) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.change(opSet, func() error {
		for _, s := range settings {
			b.stable[string(s.Key)] = bytes.Clone(s.Value)
		}
		return nil
	})
}

func (b *memoryDisk) Get(key []byte) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Clone(b.stable[string(key)]), b.down
}

// A crash keeps synced writes and loses the others.
func TestMemoryDisk_forgets(t *testing.T) {
	b := newMemoryDisk()
	must(t, b.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}))
	must(t, b.SetAll([]Setting{{[]byte("k"), []byte("7")}}))

	for _, kept := range []bool{false, true} {
		var next *memoryDisk
		b.setHooks(func(string) time.Duration { next = b.crash(kept); return 0 }, nil)
		if err := b.StoreLogs(entries(3, 3, 0)); !errors.Is(err, errCrashed) {
			t.Fatalf("stored during a crash: %v", err)
		}

		want := uint64(2)
		if kept {
			want = 3
		}
		if last, err := next.LastIndex(); last != want || err != nil {
			t.Errorf("kept %v: the log ends at %d, %v", kept, last, err)
		}
		if v, err := next.Get([]byte("k")); string(v) != "7" || err != nil {
			t.Errorf("kept %v: the setting is %s, %v", kept, v, err)
		}

		b.mu.Lock()
		b.down = nil
		b.mu.Unlock()
	}
}
