package wal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

const (
	// listName is the name of the file beside the segments that lists them. It also has raft's
	// settings: the term and the vote.
	listName = "log-meta"
	// oldListName is the name of that file in builds before the first release.
	oldListName = "wal-meta.db"
	// listHeader is its first line: the CRC-32C of all that follows, which is JSON.
	listHeader = "conclave log 1, crc32c %08x\n"
)

// errOldFormat: a build before the first release wrote the log, in a form that is not supported.
var errOldFormat = errors.New("raftstore: the log format is no longer supported")

// segmentList is the list of segments with raft's settings. It is one small file that is always
// replaced as a whole. It has a checksum, because a damaged vote could elect two leaders.
type segmentList struct {
	path string

	mu     sync.Mutex
	stored listContent // the content of the file
	// reached is the newest index known to be on stable storage. The one in the file may be
	// older.
	reached uint64
	raw     []byte // the bytes of the file; nil: it does not exist
}

type listContent struct {
	NextSegmentID uint64
	Segments      []segmentInfo
	Stable        map[string][]byte
	// Reached is an index that was on stable storage when the file was written. If the last
	// segment has entries, Reached is not below its first one. A log that ends before Reached
	// has lost entries.
	Reached uint64
	// Closed: the log was closed, so it has no acknowledged entry after Reached. Every other write
	// of the file clears it, and one precedes the next entry. That holds for versions up to 0.2.0
	// too: they ignore the field, and raft stores its term when it starts.
	Closed bool `json:",omitempty"`
}

// readList reads the file in dir. A directory without it has no log yet.
func readList(dir string) (*segmentList, error) {
	m := &segmentList{path: filepath.Join(dir, listName)}
	m.stored.Stable = map[string][]byte{}
	raw, err := os.ReadFile(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, m.checkNoSegments(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}

	head := len(fmt.Sprintf(listHeader, 0))
	if len(raw) < head {
		return nil, damaged(m.path, int64(len(raw)), "the file is truncated")
	}
	if want := fmt.Sprintf(listHeader, crc32.Checksum(raw[head:], castagnoli)); string(raw[:head]) != want {
		return nil, damaged(m.path, 0, "checksum mismatch")
	}

	if err := json.Unmarshal(raw[head:], &m.stored); err != nil {
		return nil, damaged(m.path, int64(head), err.Error())
	}
	if m.stored.Stable == nil {
		m.stored.Stable = map[string][]byte{}
	}
	m.reached = m.stored.Reached
	m.raw = raw
	return m, nil
}

// Peek is Log.Get for a log that need not be open. It reads no segment.
func Peek(dir string, key []byte) ([]byte, error) {
	m, err := readList(dir)
	if err != nil {
		return nil, err
	}
	return m.get(key), nil
}

// Remove removes a log, but no other files in its directory. It removes the list of segments
// last, so that an interrupted removal does not look like a new log.
func Remove(dir string) error {
	paths, err := Files(dir)
	for _, path := range paths {
		if err == nil {
			err = os.RemoveAll(path)
		}
	}
	return err
}

// isTemporary reports whether a file in the log's directory exists only during a write, or after a crash.
func isTemporary(name string) bool {
	list, _ := filepath.Match("."+listName+".tmp-*", name) // the pattern is valid
	return list || name == rewriteName
}

// Files returns the paths in dir that belong to a log, with the list of segments last.
func Files(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) {
		return nil, nil
	}
	var lists []string
	for _, e := range entries {
		switch name := e.Name(); {
		case name == listName, name == oldListName:
			lists = append(lists, filepath.Join(dir, name))
		case name == damagedDirName, isTemporary(name), filepath.Ext(name) == ".wal":
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return append(paths, lists...), err
}

// checkNoSegments returns an error if a directory without the file has segments. The file is always
// written before the first segment.
func (m *segmentList) checkNoSegments(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, oldListName)); err == nil {
		cause := fmt.Errorf("%w: %s", errOldFormat, filepath.Join(dir, oldListName))
		return problem.WithRemedies(problem.UnusableLog, cause, problem.Do(WayBack))
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err == nil && len(segments) > 0 {
		err = damaged(m.path, 0, "the file is missing")
	}
	return err
}

func (m *segmentList) nextID() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stored.NextSegmentID
}

func (m *segmentList) replace(segments []segment, nextID uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.stored
	next.NextSegmentID = nextID
	next.Segments = make([]segmentInfo, len(segments))
	for i, s := range segments {
		next.Segments[i] = s.segmentInfo
	}
	if nextID > m.stored.NextSegmentID { // the new segment may begin below reached, after a removal
		m.reached = min(m.reached, segments[len(segments)-1].BaseIndex-1)
	}
	return m.write(next)
}

// recordSynced records that the entries up to index are on stable storage. For the first entries of a segment
// it also writes that to the file, so that Open can tell a lost segment from one that never got an entry.
func (m *segmentList) recordSynced(index uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reached = index
	if m.stored.Reached >= m.stored.Segments[len(m.stored.Segments)-1].BaseIndex {
		return nil
	}
	return m.write(m.stored)
}

func (m *segmentList) get(key []byte) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]byte(nil), m.stored.Stable[string(key)]...)
}

// set stores settings with one write.
func (m *segmentList) set(settings []Setting) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.stored
	next.Stable = maps.Clone(next.Stable)
	for _, s := range settings {
		next.Stable[string(s.Key)] = append([]byte(nil), s.Value...)
	}
	return m.write(next)
}

// reserveID returns the id for a segment that is written before the list names it.
func (m *segmentList) reserveID() (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.stored
	next.NextSegmentID++
	return next.NextSegmentID - 1, m.store(next)
}

// reopen clears Closed.
func (m *segmentList) reopen() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stored.Closed {
		return nil
	}
	return m.write(m.stored)
}

// scrub returns ErrCorrupt if the file differs from what was written.
func (m *segmentList) scrub() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.raw == nil {
		return nil
	}
	file, err := openUncached(m.path)
	if err != nil {
		return err
	}
	defer file.Close()
	if raw, err := io.ReadAll(file); err != nil || !bytes.Equal(raw, m.raw) {
		return damaged(m.path, 0, "the file differs from what was written")
	}
	return nil
}

// rewrite writes the file again from memory.
func (m *segmentList) rewrite() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.store(m.stored)
}

// write replaces the file of a log that is in use. m.mu is held.
func (m *segmentList) write(next listContent) error {
	next.Closed = false
	return m.store(next)
}

// store replaces the file. m.mu is held.
func (m *segmentList) store(next listContent) error {
	next.Reached = m.reached
	body, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("encode list of segments: %w", err)
	}
	raw := append(fmt.Appendf(nil, listHeader, crc32.Checksum(body, castagnoli)), body...)
	if err := durable.WriteFile(m.path, raw, 0o600); err != nil {
		return err
	}
	m.stored = next
	m.raw = raw
	return nil
}

// close records in the file where the log ends, so that Open detects damage to its end.
func (m *segmentList) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	upToDate := m.stored.Closed && m.reached == m.stored.Reached
	if m.raw == nil || upToDate {
		return nil
	}
	next := m.stored
	next.Closed = true
	return m.store(next)
}
