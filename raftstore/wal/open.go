package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// contents has the facts that Open collects while it reads all entries once.
type contents struct {
	spans spans
	// committed is the highest commit index that an entry records. It need not be in the last
	// entry, because a new leader may record less than the one before it.
	committed uint64
}

func (c *contents) add(e scannedEntry) {
	c.spans.add(e.index, e.size)
	c.committed = max(c.committed, e.commit)
}

// readContents reads the log from any Disk.
func readContents(disk Disk) (contents, error) {
	var c contents
	first, last, err := bounds(disk)
	if err != nil {
		return c, fmt.Errorf("read log: %w", err)
	}
	for index := max(first, 1); index <= last; index++ {
		var l raft.Log
		if err := disk.GetLog(index, &l); err != nil {
			return c, fmt.Errorf("read log entry %d: %w", index, err)
		}
		c.add(scannedEntry{index, RecordedCommit(&l), Size(&l)})
	}
	return c, nil
}

// opener opens the files of a log, and verifies every byte of them. Undetected damage would later make the
// member return wrong results or stop. The time is bounded, because the log is truncated.
type opener struct {
	*files
	contents contents
}

// openFiles opens the log in a directory. It creates the directory if needed.
func openFiles(dir string, opts Options) (*opener, error) {
	if !opts.ReadOnly {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("create log directory: %w", err)
		}
		// A process that was killed may have left names that are not on the disk yet.
		if err := durable.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("open log: %w", err)
		}
	}

	list, err := readList(dir)
	if err != nil {
		return nil, err
	}

	r := &opener{files: &files{dir: dir, opts: opts, list: list}}
	if err := r.run(); err != nil {
		for _, s := range r.segments {
			if s.file != nil {
				err = errors.Join(err, s.file.Close())
			}
		}
		return nil, err
	}
	return r, nil
}

// run opens all segments, and finishes changes that a crash interrupted.
func (r *opener) run() error {
	leftovers, err := r.orphanedFiles()
	if err != nil {
		return err
	}

	next := uint64(0)
	for _, info := range r.list.stored.Segments {
		if next > 0 && info.BaseIndex != next {
			return damaged(r.list.path, 0, fmt.Sprintf("it lists no segment that starts at entry %d", next))
		}
		next = info.MaxIndex + 1
		r.segments = append(r.segments, segment{segmentInfo: info})
		s := &r.segments[len(r.segments)-1]
		if info.SealTime.IsZero() {
			err = r.openTail(s)
		} else {
			err = r.openSealed(s)
		}
		if err != nil {
			return err
		}
	}

	if r.opts.ReadOnly {
		return nil
	}
	for _, path := range leftovers {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("remove files left by a crash: %w", err)
		}
	}
	return nil
}

// orphanedFiles returns the files in the directory that the list does not name: a crash interrupted
// their creation or removal. A segment with an id that the list has not given out yet is an
// error.
func (r *opener) orphanedFiles() (paths []string, err error) {
	names, err := os.ReadDir(r.dir)
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}

	for _, n := range names {
		path := filepath.Join(r.dir, n.Name())
		if isTemporary(n.Name()) {
			paths = append(paths, path)
		}

		var base, id uint64
		if filepath.Ext(n.Name()) != ".wal" {
			continue
		}
		if _, err := fmt.Sscanf(n.Name(), segmentName, &base, &id); err != nil {
			return nil, damaged(path, 0, "invalid segment name")
		}
		if id >= r.list.stored.NextSegmentID {
			return nil, damaged(r.list.path, 0, fmt.Sprintf("it is older than %s", n.Name()))
		}
		if !slices.ContainsFunc(r.list.stored.Segments, func(s segmentInfo) bool { return s.ID == id }) {
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// open opens a segment, and returns a scan of it. The scan adds those entries to the contents
// that are in the log according to the list.
func (r *opener) open(s *segment, flag int) (*segmentScan, error) {
	path := filepath.Join(r.dir, s.fileName())
	info := s.segmentInfo
	if r.opts.ReadOnly {
		flag = os.O_RDONLY
	}
	file, err := os.OpenFile(path, flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damaged(path, 0, "the file is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	s.file = file

	return newSegmentScan(path, file, info, func(e scannedEntry) {
		if e.index >= info.MinIndex && (info.MaxIndex == 0 || e.index <= info.MaxIndex) {
			r.contents.add(e)
		}
	}), nil
}

// openSealed opens a sealed segment. It must be complete.
func (r *opener) openSealed(s *segment) error {
	scan, err := r.open(s, os.O_RDONLY)
	if err != nil {
		return err
	}

	stop, stopOffset, err := scan.run()
	switch {
	case err != nil:
		return err
	case stop != stopSealed:
		return damaged(scan.path, stopOffset, "a batch of entries is corrupt")
	case uint64(scan.index) != s.IndexStart || scan.next <= s.MaxIndex:
		return damaged(scan.path, scan.index, "the segment has changed since it was sealed")
	}

	s.offsets = scan.offsets
	s.end = scan.end
	return nil
}

// openTail opens the last segment, which entries are appended to.
func (r *opener) openTail(s *segment) error {
	syncedIndex := r.list.reached
	scan, err := r.open(s, os.O_RDWR)
	if errors.Is(err, ErrCorrupt) && syncedIndex < s.BaseIndex {
		return nil // a crash came before its first entry was written
	}
	if err != nil {
		return err
	}

	stat, err := s.file.Stat()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if stat.Size() < int64(s.SizeLimit) {
		if syncedIndex >= s.BaseIndex {
			return damaged(scan.path, stat.Size(), "the file is truncated")
		}
		return r.closeEmpty(s) // a crash or a full disk interrupted the preallocation, before any entry was written
	}

	stop, stopOffset, err := scan.run()
	if err != nil {
		return err
	}
	torn, err := readTornWrite(s.file, scan, stop, stopOffset)
	if err == nil && torn != nil {
		err = torn.check()
	}
	if err != nil {
		return err
	}
	if syncedIndex >= scan.next {
		return damaged(scan.path, scan.end, fmt.Sprintf("entries from %d on are missing, but entry %d was on stable storage", scan.next, syncedIndex))
	}

	if err := r.repair(s, scan, torn, stop); err != nil {
		return err
	}
	if scan.next == s.BaseIndex {
		return r.closeEmpty(s)
	}

	s.offsets = scan.offsets[:scan.next-s.BaseIndex]
	s.end = scan.end
	s.IndexStart = 0
	r.list.reached = s.last()
	if stop == stopSealed {
		s.IndexStart = uint64(scan.index)
	}
	return nil
}

// repair erases a torn write. It also writes the last batch again if that may not be durable.
func (r *opener) repair(s *segment, scan *segmentScan, torn *tornWrite, stop scanStop) error {
	if torn != nil {
		r.opts.Logger.Warn().Str("file", scan.path).Int64("offset", scan.end).Int("bytes", len(torn.rest)).Msg("discarding a torn write at the end of the log; it was never acknowledged")
	}
	if r.opts.ReadOnly {
		return nil
	}

	if torn != nil {
		if err := torn.erase(s.file); err != nil {
			return err
		}
	}
	// The last batch may be only in the page cache if it is beyond the recorded sync position, or if it sealed the segment.
	if r.list.reached+1 < scan.next || stop == stopSealed {
		return scan.resyncLastBatch(s.file)
	}
	return nil
}

// closeEmpty closes a segment without entries. Its first entry creates the file again.
func (r *opener) closeEmpty(s *segment) error {
	file := s.file
	s.file = nil
	s.IndexStart = 0
	return file.Close()
}
