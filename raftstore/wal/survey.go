package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// Survey describes what is intact in a log that is not open, and may be damaged. All methods but
// Rewrite are safe for concurrent use.
type Survey struct {
	// Damage is the error of Open, nil if the log opens.
	Damage error
	// ListLost: the list of segments is damaged or outdated, so the term and the vote are unknown.
	// The other fields are then inferred from the files in the directory.
	ListLost bool
	// First and Last are the indexes of the entries that the log is known to have had, intact or
	// not. Last is First-1 if there are none.
	First, Last uint64
	// Complete: the log had no entry after Last.
	Complete bool
	// Unmixed is the index from which the entries are known to belong to one log. If the list is
	// lost, that is the first index of the newest segment, because the other files may be left from
	// a removal. Otherwise it is 0.
	Unmixed uint64

	dir       string
	list      *segmentList
	nextID    uint64
	locations map[uint64]entryLocation // of the intact entries
	damaged   []string                 // paths of files
}

// Examine surveys the log in dir. It changes nothing.
func Examine(dir string) (*Survey, error) {
	s := &Survey{dir: dir, locations: map[uint64]entryLocation{}}
	r, err := openFiles(dir, Options{ReadOnly: true})
	if errors.Is(err, ErrCorrupt) {
		s.Damage = err
	} else if err != nil {
		return nil, err
	}

	if err := s.read(); err != nil {
		return nil, errors.Join(s.Damage, err)
	}
	if s.Damage != nil {
		return s, nil
	}

	_, last := r.span()
	if s.Last >= s.First { // opening the log drops a torn final write
		s.Last = max(last, s.First-1)
	}
	s.Complete = true
	return s, r.Close()
}

// read reads the list and all segments.
func (s *Survey) read() error {
	found, err := segmentFiles(s.dir)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		s.nextID = found[len(found)-1].ID + 1
	}

	s.list, err = readList(s.dir)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	if s.ListLost = err != nil || s.list.stored.NextSegmentID < s.nextID; s.ListLost {
		s.list = &segmentList{path: filepath.Join(s.dir, listName), stored: listContent{Segments: found, Stable: map[string][]byte{}}}
		s.damaged = append(s.damaged, s.list.path)
	}
	s.nextID = max(s.nextID, s.list.stored.NextSegmentID)

	start := s.Uint64(keyStart)
	s.First = start + 1
	s.Last = start
	s.Complete = !s.ListLost
	segments := s.list.stored.Segments
	if len(segments) == 0 || segments[0].MinIndex <= start { // see Log.load
		return nil
	}

	s.First = segments[0].MinIndex
	for _, info := range segments {
		s.readSegment(info)
	}
	if reached := s.list.stored.Reached; reached > s.Last || (reached == s.Last && s.list.stored.Closed) {
		s.Last = reached
		s.Complete = s.list.stored.Closed
	}
	return nil
}

// segmentFiles returns the segments in a directory in the order of their creation.
func segmentFiles(dir string) (found []segmentInfo, err error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	for _, n := range names {
		if filepath.Ext(n.Name()) != ".wal" {
			continue
		}
		var info segmentInfo
		if _, err := fmt.Sscanf(n.Name(), segmentName, &info.BaseIndex, &info.ID); err != nil || info.BaseIndex == 0 {
			return nil, fmt.Errorf("%s is not a segment of this log; move it out of the directory", filepath.Join(dir, n.Name()))
		}
		info.MinIndex = info.BaseIndex
		found = append(found, info)
	}
	slices.SortFunc(found, func(a, b segmentInfo) int { return cmp.Compare(a.ID, b.ID) })
	return found, nil
}

// readSegment adds a segment at the end. It replaces the entries of older segments from its first
// index on.
func (s *Survey) readSegment(info segmentInfo) {
	path := filepath.Join(s.dir, info.fileName())
	data, _ := os.ReadFile(path) // what cannot be read counts as damaged
	w := walkSegment(data, info.BaseIndex)

	if info.MinIndex <= s.Last {
		maps.DeleteFunc(s.locations, func(index uint64, _ entryLocation) bool { return index >= info.MinIndex })
	}
	s.First = min(s.First, info.MinIndex)
	s.Last = cmp.Or(info.MaxIndex, max(w.next(), info.MinIndex)-1)
	for i, p := range w.locations {
		if index := info.BaseIndex + uint64(i); p.size > 0 && index >= info.MinIndex && index <= s.Last {
			p.path = path
			s.locations[index] = p
		}
	}

	if s.ListLost { // a sealed segment may have had a successor
		s.Complete = w.complete && !w.sealed
		s.Unmixed = info.MinIndex
	} else {
		unused := len(data) < int(info.SizeLimit) && s.list.stored.Reached < info.BaseIndex // see opener.tail
		s.Complete = w.complete || info.MaxIndex > 0 || unused
	}

	e, ok := errors.AsType[*damageError](s.Damage)
	blamed := ok && e.path == path
	if blamed || !w.complete || slices.Contains(w.locations, entryLocation{}) {
		s.damaged = append(s.damaged, path)
	}
}

// Uint64 reads a number from the settings, 0 if it was never set or the list is lost.
func (s *Survey) Uint64(key []byte) uint64 {
	if b := s.list.get(key); len(b) == 8 {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Term returns the term of an intact entry, and false for any other index.
func (s *Survey) Term(index uint64) (uint64, bool) {
	p, ok := s.locations[index]
	return p.term, ok && index <= s.Last
}

// GetLog reads an intact entry. It returns raft.ErrLogNotFound for any other index.
func (s *Survey) GetLog(index uint64, l *raft.Log) error {
	if _, ok := s.Term(index); !ok {
		return raft.ErrLogNotFound
	}

	p := s.locations[index]
	file, err := os.Open(p.path)
	if err != nil {
		return err
	}
	defer file.Close()

	b := make([]byte, p.size)
	if _, err := file.ReadAt(b, p.at); err != nil {
		return err
	}
	if _, err := decodeEntry(b, l); err != nil || l.Index != index || l.Term != p.term {
		return damaged(p.path, p.at, "an entry has changed during the repair")
	}
	return nil
}

// Rewrite replaces the log by one with the entries from first to last, which read supplies. It
// keeps the settings, except the given ones. A crash leaves either the new log or the damaged one.
// Rewrite returns the directory in which it has kept the damaged files, "" if there are none. The
// Survey is outdated afterwards.
func (s *Survey) Rewrite(first, last uint64, read func(uint64, *raft.Log) error, settings ...Setting) (damagedDir string, err error) {
	damagedDir = setAside(s.dir, s.damaged...)
	next := listContent{NextSegmentID: s.nextID + 1, Stable: maps.Clone(s.list.stored.Stable), Closed: true}
	for _, set := range append(settings, Setting{keyStart, binary.LittleEndian.AppendUint64(nil, first-1)}) {
		next.Stable[string(set.Key)] = set.Value
	}

	if last >= first {
		if !s.ListLost {
			if _, err := s.list.reserveID(); err != nil {
				return "", err
			}
		}
		info := segmentInfo{ID: s.nextID, BaseIndex: first, MinIndex: first, Codec: entryCodec, CreateTime: time.Now(), SizeLimit: defaultSegmentBytes}
		written, err := writeSegment(s.dir, info, last, read)
		if err != nil {
			return "", err
		}
		if err := written.file.Close(); err != nil {
			return "", err
		}
		next.Segments = []segmentInfo{written.segmentInfo}
	}

	if err := (&segmentList{path: s.list.path, reached: last}).store(next); err != nil {
		return "", err
	}

	old, err := segmentFiles(s.dir)
	for _, info := range old {
		if info.ID != s.nextID {
			err = errors.Join(err, os.Remove(filepath.Join(s.dir, info.fileName())))
		}
	}
	return damagedDir, errors.Join(err, durable.SyncDir(s.dir))
}
