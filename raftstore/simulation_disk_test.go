package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// simDisk is one process's view of its disk: the log with raft's few values,
// and the state file. Every change of it takes time, and is there after a crash
// only if it had ended; of a write in progress, a part may be there.
//
// A crash does not stop the old process at once. It continues with its simDisk,
// which nobody looks at any more, while its successor gets a copy.
type simDisk struct {
	rng *rand.Rand // of the schedule's writes; guarded by mu

	mu               sync.Mutex
	logs             []*raft.Log // consecutive
	stable           map[string][]byte
	state            *simState
	files            *simFiles     // of the state file and of installs; nil: there are none
	writing          []*raft.Log   // the append in progress, of which a crash keeps a random prefix
	delay            time.Duration // the longest that a write takes
	hung             chan struct{} // closed when writes continue; nil: not hung
	faulty           bool          // the next write to the log fails
	writesUntilCrash int           // counts writes down; onTrap is called in the middle of the one that reaches 0
	onCrash          func()
	// onPoint is called just before and just after each write takes effect. May be nil.
	onPoint func(name string)
}

const simDiskDelay = 2 * time.Millisecond

var errSimDisk = errors.New("input/output error")

func newSimDisk(seed uint64) *simDisk {
	return &simDisk{
		rng:    rand.New(rand.NewPCG(seed, 3)),
		stable: map[string][]byte{},
		state:  &simState{},
		delay:  simDiskDelay,
	}
}

// crash returns the disk as the next process finds it. It may have a part of the write in
// progress.
func (d *simDisk) crash() *simDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := newSimDisk(d.rng.Uint64())
	next.logs = slices.Clone(d.logs)
	if n := len(d.writing); n > 0 {
		next.append(d.writing[:d.rng.IntN(n+1)])
	}
	next.stable = maps.Clone(d.stable)
	next.state = d.state
	if d.files != nil {
		next.files = d.files.crash()
		next.state = next.files.read()
	}
	return next
}

// end returns the highest index that the state file may have.
func (d *simDisk) end() uint64 {
	_, last := d.span()
	var start uint64
	if raw := d.stable["LogStart"]; len(raw) == 8 {
		start = binary.LittleEndian.Uint64(raw)
	}
	return max(last, start)
}

// span returns the first and last index on the disk, or 0 if there are none.
func (d *simDisk) span() (first, last uint64) {
	if len(d.logs) == 0 {
		return 0, 0
	}
	return d.logs[0].Index, d.logs[len(d.logs)-1].Index
}

// recordedCommit returns the newest index for a Machine that some entry in the log records as committed.
func (d *simDisk) recordedCommit() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	var commit, newest uint64
	for _, l := range d.logs {
		commit = max(commit, wal.RecordedCommit(l))
	}
	for _, l := range d.logs {
		if l.Index <= commit && (l.Type == raft.LogCommand || l.Type == raft.LogConfiguration) {
			newest = l.Index
		}
	}
	return newest
}

// at returns the entry at index, or nil if the disk has none.
func (d *simDisk) at(index uint64) *raft.Log {
	first, last := d.span()
	if index < first || index > last || first == 0 {
		return nil
	}
	return d.logs[index-first]
}

// hasEntry reports whether this disk has a committed entry: in the log, or in the state file if the
// log was truncated or replaced.
func (d *simDisk) hasEntry(index, term uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.at(index); l != nil {
		return l.Term == term
	}
	return index <= d.state.position.index
}

// write waits as long as one write takes. It holds no lock meanwhile. The caller calls done, without
// a lock, when the write has taken effect.
func (d *simDisk) write(operation string) (done func()) {
	d.mu.Lock()
	onPoint := d.onPoint
	wait := time.Duration(0)
	if d.delay > 0 {
		wait = time.Duration(d.rng.Int64N(int64(d.delay)))
	}
	hung := d.hung
	var onTrap func()
	if d.writesUntilCrash > 0 {
		if d.writesUntilCrash--; d.writesUntilCrash == 0 {
			onTrap = d.onCrash
		}
	}
	d.mu.Unlock()

	time.Sleep(wait / 2)
	if hung != nil {
		<-hung
	}
	if onTrap != nil {
		onTrap()
	}
	time.Sleep(wait / 2)

	if onPoint == nil {
		return func() {}
	}
	onPoint("before " + operation)
	return func() { onPoint("after " + operation) }
}

// injectedError reports whether a write to the log fails after its time.
func (d *simDisk) injectedError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.faulty {
		d.faulty = false
		return errSimDisk
	}
	return nil
}

// hang makes writes wait until the disk is released.
func (d *simDisk) hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung == nil {
		d.hung = make(chan struct{})
	}
}

func (d *simDisk) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = simDiskDelay
	if d.hung != nil {
		close(d.hung)
		d.hung = nil
	}
}

func (d *simDisk) append(logs []*raft.Log) { d.logs = append(d.logs, logs...) }

// FirstIndex and the methods below make a simDisk a wal.Disk.
func (d *simDisk) FirstIndex() (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	first, _ := d.span()
	return first, nil
}

func (d *simDisk) LastIndex() (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, last := d.span()
	return last, nil
}

func (d *simDisk) GetLog(index uint64, l *raft.Log) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	found := d.at(index)
	if found == nil {
		return raft.ErrLogNotFound
	}
	*l = *found
	return nil
}

func (d *simDisk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *simDisk) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}

	copies := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l
		c.Data = slices.Clone(l.Data)
		c.Extensions = slices.Clone(l.Extensions)
		copies[i] = &c
	}

	d.mu.Lock()
	_, last := d.span()
	for i, l := range copies {
		if want := last + uint64(i) + 1; last != 0 && l.Index != want {
			d.mu.Unlock()
			return fmt.Errorf("entry %d was written where %d is next", l.Index, want)
		}
	}
	d.writing = copies
	d.mu.Unlock()

	defer d.write("appending entries")()
	err := d.injectedError()

	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		// The content of the disk is unknown then.
		d.append(d.writing[:d.rng.IntN(len(d.writing)+1)])
	} else {
		d.append(d.writing)
	}
	d.writing = nil
	return err
}

func (d *simDisk) DeleteRange(lo, hi uint64) error {
	defer d.write("removing entries")()
	if err := d.injectedError(); err != nil {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	first, last := d.span()
	switch {
	case first == 0 || hi < first || lo > last:
	case lo <= first && hi >= last:
		d.logs = nil
	case lo <= first:
		d.logs = slices.Clone(d.logs[hi-first+1:])
	case hi >= last:
		d.logs = slices.Clone(d.logs[:lo-first])
	default:
		return fmt.Errorf("entries %d to %d are in the middle of the log", lo, hi)
	}
	return nil
}

// openSim opens the log on a disk.
func openSim(t testing.TB, d *simDisk) *wal.Log {
	t.Helper()
	logs, err := wal.New(d, wal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { logs.Close() })
	return logs
}

func (d *simDisk) Close() error { return nil }

// SetAll stores several settings with one write, as the real files do.
func (d *simDisk) SetAll(settings []wal.Setting) error {
	defer d.write("storing " + string(settings[len(settings)-1].Key))()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range settings {
		d.stable[string(s.Key)] = slices.Clone(s.Value)
	}
	return nil
}

func (d *simDisk) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stable[string(key)], nil
}

// crashAtWrite makes the power fail in the middle of the n-th write from now.
func (d *simDisk) crashAtWrite(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writesUntilCrash = n
}

func (d *simDisk) setDelay(maxDelay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = max(d.delay, maxDelay)
}

func (d *simDisk) failNext() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faulty = true
}

// clear removes the faults that have not happened yet.
func (d *simDisk) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faulty = false
	d.writesUntilCrash = 0
}
