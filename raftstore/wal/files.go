package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// maxRetainedBuffer bounds the buffer that is kept for the next batch, in bytes.
var maxRetainedBuffer = 2 * groupLimit

var errReadOnly = errors.New("raftstore: the log is open read-only")

// files is a Disk that keeps the log in the files of a directory. The entries are in segments.
// Everything else is in the list of segments.
type files struct {
	dir    string
	opts   Options
	list   *segmentList
	writes prometheus.Observer

	// writeMu is held while files or the list of them change. mu is held only while the fields
	// below change, so that reads never wait for a write.
	writeMu   sync.Mutex
	buf       []byte // of the last batch
	rotation  sync.WaitGroup
	rotateErr error // of a rotation
	mu        sync.RWMutex
	segments  []segment // in order; the last one is written to
}

// FirstIndex returns the index of the first entry, 0 if there is none.
func (f *files) FirstIndex() (uint64, error) {
	first, _ := f.span()
	return first, nil
}

// LastIndex returns the index of the last entry, 0 if there is none.
func (f *files) LastIndex() (uint64, error) {
	_, last := f.span()
	return last, nil
}

func (f *files) span() (first, last uint64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if len(f.segments) == 0 {
		return 0, 0
	}
	first, last = f.segments[0].MinIndex, f.segments[len(f.segments)-1].last()
	if last < first {
		return 0, 0
	}
	return first, last
}

func (f *files) GetLog(index uint64, l *raft.Log) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for i := len(f.segments) - 1; i >= 0; i-- {
		if s := &f.segments[i]; index >= s.MinIndex {
			if index > s.last() {
				break
			}
			return s.read(index, l)
		}
	}
	return raft.ErrLogNotFound
}

// StoreLogs writes entries as one batch. They must follow the last one.
func (f *files) StoreLogs(logs []*raft.Log) error {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	if _, last := f.span(); last > 0 && logs[0].Index != last+1 {
		return fmt.Errorf("%w: got entry %d, expected %d", errGap, logs[0].Index, last+1)
	}

	tail, err := f.tail(logs[0].Index)
	if err != nil {
		return err
	}
	if err := f.write(tail, logs, false); err != nil {
		return err
	}

	if tail.full() {
		f.rotation.Go(f.rotate) // so that the next entries need not wait for a new file
	}
	return f.list.recordSynced(tail.last())
}

// write writes a batch to a segment, and syncs it. f.writeMu is held.
func (f *files) write(s *segment, logs []*raft.Log, seal bool) error {
	b, err := s.encode(f.buf, logs, seal)
	if err == nil {
		err = f.list.reopen()
	}
	if err != nil {
		return err
	}
	if f.buf = b.bytes; cap(f.buf) > maxRetainedBuffer {
		f.buf = nil
	}

	start := time.Now()
	if _, err := s.file.WriteAt(b.bytes, s.end); err != nil {
		return err
	}
	f.writes.Observe(time.Since(start).Seconds())
	if err := syncData(s.file); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	s.recordBatch(b)
	return nil
}

// tail returns the segment for the entry at index. It begins a new one if needed. f.writeMu is
// held.
func (f *files) tail(index uint64) (*segment, error) {
	if f.opts.ReadOnly {
		return nil, errReadOnly
	}
	if f.rotateErr != nil {
		return nil, f.rotateErr
	}

	segments := slices.Clone(f.segments)
	last := len(segments) - 1
	if last >= 0 && len(segments[last].offsets) == 0 && segments[last].BaseIndex != index {
		segments = segments[:last] // it is empty and begins with another index
		last = -1                  // forces a new segment below
	}
	if last < 0 || segments[last].full() {
		if err := f.replace(segments, index); err != nil {
			return nil, err
		}
	}

	// A segment is listed before its file is created.
	s := &f.segments[len(f.segments)-1]
	if s.file != nil {
		return s, nil
	}
	file, err := createSegment(filepath.Join(f.dir, s.fileName()), int64(s.SizeLimit))
	if err != nil {
		return nil, fmt.Errorf("create a log segment: %w", err)
	}
	f.reportStep("segment created")

	f.mu.Lock()
	defer f.mu.Unlock()
	s.file = file
	return s, nil
}

// markDirectory gives a log that has never had a segment an empty one, for the entry next. Without a file
// named *.wal, etcd would take the directory for a new member's, and apply its log again to our state file.
func (f *files) markDirectory(next uint64) error {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	if f.list.nextID() > 0 || f.opts.ReadOnly {
		return nil
	}
	if err := f.replace(nil, next); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(f.dir, f.segments[0].fileName()), nil, 0o600), durable.SyncDir(f.dir))
}

// createSegment creates a file with its final size, durably. So a full disk causes an error here
// and not during an append, and appends do not change the file's size. It overwrites a file that
// an earlier attempt has left.
func createSegment(path string, size int64) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err = allocate(file, size); err == nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// rotate begins the segment after a full one. If that fails, the next StoreLogs returns the
// error. There is no second attempt, because its success would not prove that the first one left
// nothing behind.
func (f *files) rotate() {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	if n := len(f.segments); n > 0 && f.segments[n-1].full() {
		_, f.rotateErr = f.tail(f.segments[n-1].last() + 1)
	}
}

// replace replaces the segments of the log, durably. It adds a new segment that begins with the
// entry next, unless next is 0. f.writeMu is held.
func (f *files) replace(segments []segment, next uint64) error {
	now := time.Now()
	for i := range segments {
		if s := &segments[i]; s.SealTime.IsZero() && s.full() {
			s.SealTime, s.MaxIndex = now, s.last()
		}
	}

	id := f.list.nextID()
	if next > 0 {
		segments = append(segments, segment{segmentInfo: segmentInfo{
			ID: id, BaseIndex: next, MinIndex: next, Codec: entryCodec, CreateTime: now, SizeLimit: f.opts.segmentBytes(),
		}})
		id++
	}

	if !f.opts.ReadOnly {
		if err := f.list.replace(segments, id); err != nil {
			return err
		}
		f.reportStep("list of segments written")
	}

	f.mu.Lock()
	old := f.segments
	f.segments = segments
	f.mu.Unlock()

	for _, s := range old {
		if !slices.ContainsFunc(segments, func(o segment) bool { return o.ID == s.ID }) {
			f.discard(s)
		}
	}
	return nil
}

// discard removes the file of a segment that is not in the list any more. A file that stays does
// no harm. It is removed when the log is opened again.
func (f *files) discard(s segment) {
	if s.file == nil {
		return
	}
	err := s.file.Close()
	if !f.opts.ReadOnly {
		err = errors.Join(err, os.Remove(s.file.Name()))
	}
	if err != nil {
		f.opts.Logger.Warn().Err(err).Msg("failed to remove an obsolete log segment")
	}
	f.reportStep("segment deleted")
}

// DeleteRange removes entries from either end.
func (f *files) DeleteRange(lo, hi uint64) error {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	first, last := f.span()
	switch {
	case !overlaps(lo, hi, first, last):
		return nil
	case lo <= first && hi >= last:
		return f.replace(nil, 0)
	case lo <= first:
		return f.removeHead(hi + 1)
	case hi >= last:
		return f.removeTail(lo)
	default:
		return errMiddle
	}
}

// removeHead removes the entries before first. It keeps first itself.
func (f *files) removeHead(first uint64) error {
	kept := slices.Clone(f.segments)
	for kept[0].last() < first {
		kept = kept[1:]
	}
	kept[0].MinIndex = first
	return f.replace(kept, 0)
}

// removeTail removes the entries from next on. A segment that loses entries is sealed, so
// nothing is appended to it later.
func (f *files) removeTail(next uint64) error {
	kept := slices.Clone(f.segments)
	for kept[len(kept)-1].BaseIndex >= next {
		kept = kept[:len(kept)-1]
	}

	lastKept := &kept[len(kept)-1]
	if !lastKept.full() {
		if err := f.write(lastKept, nil, true); err != nil {
			return err
		}
	}

	lastKept.MaxIndex = next - 1
	return f.replace(kept, next)
}

func (f *files) Get(key []byte) ([]byte, error) { return f.list.get(key), nil }

// SetAll stores settings atomically. There must be at least one.
func (f *files) SetAll(settings []Setting) error {
	if f.opts.ReadOnly {
		return errReadOnly
	}
	err := f.list.set(settings)
	f.reportStep(string(settings[len(settings)-1].Key) + " written")
	return err
}

// reportStep tells a test which step was done.
func (f *files) reportStep(name string) {
	if f.opts.Step != nil {
		f.opts.Step("log: " + name)
	}
}

// Close records in the list how far the log goes, and closes the files.
func (f *files) Close() error {
	f.rotation.Wait()
	f.writeMu.Lock()
	defer f.writeMu.Unlock()

	var err error
	if !f.opts.ReadOnly {
		err = f.list.close()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.segments {
		if s.file != nil {
			err = errors.Join(err, s.file.Close())
		}
	}
	f.segments = nil
	return err
}
