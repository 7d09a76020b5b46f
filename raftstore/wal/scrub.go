package wal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// Scrub reads the list of segments and all entries from the disk, and verifies them. It calls pace
// after each read, and stops with its error. It returns ErrCorrupt for damage, which Repair may
// fix. The log remains usable.
func (s *Log) Scrub(pace func(bytes int) error) error {
	f, ok := s.disk.(*files)
	if !ok {
		return errors.New("raftstore: the log is not stored in files")
	}
	if err := f.list.scrub(); err != nil {
		return err
	}

	f.mu.RLock()
	segments := slices.Clone(f.segments)
	f.mu.RUnlock()
	for _, seg := range segments {
		if seg.end == 0 {
			continue
		}
		err := seg.scrub(filepath.Join(f.dir, seg.fileName()), pace)
		// Ignore damage in a segment that was removed from the log during the scrub.
		_, current := f.segmentAt(filepath.Join(f.dir, seg.fileName()))
		obsoleteDamage := !current && errors.Is(err, ErrCorrupt)
		if err != nil && !obsoleteDamage {
			return err
		}
	}

	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.checkUsable()
}

// segmentAt returns the segment in a file, and false if the log does not use that file.
func (f *files) segmentAt(path string) (segment, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, s := range f.segments {
		if s.fileName() == filepath.Base(path) {
			return s, true
		}
	}
	return segment{}, false
}

// openUncached opens a file so that reads come from the disk, where the system allows that.
func openUncached(path string) (*os.File, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damaged(path, 0, "the file is missing")
	}
	if err == nil {
		dropCache(file)
	}
	return file, err
}

// scrub verifies the batches that the segment had when it was copied.
func (s segment) scrub(path string, pace func(int) error) error {
	file, err := openUncached(path)
	if err != nil {
		return err
	}
	defer file.Close()
	defer dropCache(file) // reads fill the cache with large folios, and each later append would dirty a whole one

	onDisk, err := file.Stat()
	if err != nil {
		return err
	}
	if opened, err := s.file.Stat(); err == nil && !os.SameFile(onDisk, opened) {
		return damaged(path, 0, "the file was replaced")
	}
	if !s.full() && onDisk.Size() < int64(s.SizeLimit) {
		return damaged(path, onDisk.Size(), "the file is truncated")
	}

	reader := bufio.NewReaderSize(pacedReader{io.LimitReader(file, s.end), pace}, scanBuffer)
	scan := &segmentScan{path: path, info: s.segmentInfo, file: reader, onEntry: func(scannedEntry) {}, next: s.BaseIndex}
	_, at, err := scan.run()
	switch {
	case errors.Is(err, syscall.EIO):
		return damaged(path, at, "the disk cannot read it")
	case err != nil:
		return err
	case scan.end != s.end || !slices.Equal(scan.offsets, s.offsets):
		return damaged(path, scan.end, "a batch of entries is corrupt")
	}
	return nil
}

type pacedReader struct {
	io.Reader
	pace func(bytes int) error
}

func (r pacedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil {
		return n, err
	}
	if err := r.pace(n); err != nil {
		return 0, err
	}
	return n, nil
}

// Repair fixes the damage that Scrub has returned, while the log is in use, and describes what it
// did. It writes the file again from memory and from its intact entries. If an entry below keep is
// lost, it truncates the log through that entry. If any other entry is lost, the log fails.
func (s *Log) Repair(damage error, keep uint64) (string, error) {
	f, inFiles := s.disk.(*files)
	d, ok := errors.AsType[*damageError](damage)
	if !ok || !inFiles {
		return "", damage
	}

	s.removeMu.Lock()
	defer s.removeMu.Unlock()
	s.mu.Lock()
	err := s.checkUsable()
	s.mu.Unlock()
	if err != nil {
		return "", err
	}

	report := []string{Describe(damage), "rewrote the file from memory"}
	if aside := setAside(f.dir, d.path); aside != "" {
		report = append(report, "the damaged file is in "+aside)
	}
	if d.path == f.list.path {
		err = f.list.rewrite()
	} else {
		report[1], err = s.repairSegment(f, d.path, keep)
	}
	if err != nil {
		return "", s.fail(errors.Join(damage, err))
	}
	return strings.Join(report, "; "), nil
}

// repairSegment replaces a damaged segment. s.removeMu is held.
func (s *Log) repairSegment(f *files, path string, keep uint64) (string, error) {
	s.mu.Lock()
	s.pauseWriter()
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.resumeWriter()
	}()

	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	s.watch.begin(watchChange)
	defer s.watch.end(watchChange)

	bad, ok := f.segmentAt(path)
	if !ok {
		return "the log no longer needs the file", nil
	}

	_, last := f.span()
	if bad.last() < min(keep, last) {
		s.dropHead(bad.last() + 1)
		return fmt.Sprintf("truncated the log through entry %d, which the database has", bad.last()), f.removeHead(bad.last() + 1)
	}

	// The new segment begins after the last unreadable entry.
	first := bad.MinIndex
	for index := first; index <= last; index++ {
		if s.readIntact(index, new(raft.Log)) != nil {
			first = index + 1
			if index >= min(keep, last) {
				return "", fmt.Errorf("entry %d is lost", index)
			}
		}
	}

	action := "rewrote the file from its intact entries and from memory"
	kept := slices.Clone(f.segments[:slices.IndexFunc(f.segments, func(o segment) bool { return o.ID == bad.ID })])
	if first > bad.MinIndex {
		s.dropHead(first)
		kept = nil
		action = fmt.Sprintf("truncated the log through entry %d, which the database has", first-1)
	}

	id, err := f.list.reserveID()
	if err != nil {
		return "", err
	}
	info := segmentInfo{ID: id, BaseIndex: first, MinIndex: first, Codec: entryCodec, CreateTime: time.Now(), SizeLimit: f.opts.segmentBytes()}
	written, err := writeSegment(f.dir, info, last, s.readIntact)
	if err != nil {
		return "", err
	}
	f.reportStep("segment rewritten")
	if err := f.replace(append(kept, written), 0); err != nil {
		return "", errors.Join(err, written.file.Close())
	}
	return action, nil
}

// readIntact is GetLog without failing the log.
func (s *Log) readIntact(index uint64, l *raft.Log) error {
	s.mu.RLock()
	cached := s.cache.get(index)
	s.mu.RUnlock()
	if cached != nil {
		*l = *cached
		return nil
	}
	err := s.disk.GetLog(index, l)
	if err == nil && l.Index != index {
		err = fmt.Errorf("found entry %d there", l.Index)
	}
	return err
}
