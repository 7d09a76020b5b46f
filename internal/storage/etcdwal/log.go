package etcdwal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// ErrDamaged: the log cannot be read to its end. This happens if the process was killed during
// a write; etcd repairs it when it starts.
var ErrDamaged = errors.New("etcd's WAL is damaged or truncated")

// fileName matches the name of a log file: a sequence number and the index of its first entry, in hex.
var fileName = lazy.Regexp(`^[0-9a-f]{16}-[0-9a-f]{16}\.wal$`)

// Files returns the paths of etcd's log files in a directory, oldest first. It returns none if
// the directory does not exist.
func Files(dir string) []string {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	var paths []string
	for _, e := range entries { // sorted by name
		if fileName().MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// A Log is the content of a member's log.
type Log struct {
	Member, Cluster uint64
	// Commit is the newest entry that the member knew to be committed.
	Commit uint64
	// First is the entry from which the log has no gap, and last is its last entry.
	First, last uint64
	// Published has the name and client URLs that each member has last published through the v2 API, as JSON.
	Published map[uint64][]byte
	// Changes of the membership, in order, as far as the log goes back.
	Changes []Change
	// Requests are the entries that change keys, leases, users, roles or alarms.
	// Only those after the index that was given to Read are included.
	Requests []Request

	applied []uint64 // the indexes of the earlier requests, which the state file already has
	term    uint64   // of the last entry, or of a snapshot that has replaced it
	marks   []Mark
	partial bool // marks does not go back to the first entry
}

// A Change is a membership change.
type Change struct {
	Index  uint64
	Kind   ChangeKind
	Member uint64
	// Context is a member as JSON, in the same form as in the state file.
	Context []byte
}

// ChangeKind says what a Change does, in raft's numbers.
type ChangeKind uint64

// The kinds of changes.
const (
	AddVoter ChangeKind = iota
	Remove
	Update
	AddLearner
)

// Read reads the log in dir. The state file already has the requests up to the entry `after`.
// Error: ErrDamaged.
func Read(dir string, after uint64) (Log, error) {
	paths := Files(dir)
	if len(paths) == 0 {
		return Log{}, fmt.Errorf("%s contains no etcd WAL", dir)
	}

	l := Log{Published: map[uint64][]byte{}}
	chain := checksum{}
	for _, path := range paths {
		if err := l.readFile(path, &chain, after); err != nil {
			return Log{}, err
		}
	}

	if l.Commit > l.last { // the member has received a snapshot since
		l.First = l.Commit + 1
	}
	if l.Member == 0 || l.Cluster == 0 {
		return Log{}, fmt.Errorf("%w: %s contains no member ID", ErrDamaged, dir)
	}
	return l, nil
}

func (l *Log) readFile(path string, chain *checksum, after uint64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}

	r := newRecordReader(f, info.Size(), chain)
	for {
		more, err := r.read()
		if err != nil {
			return fmt.Errorf("%w: %s, byte %d: %w", ErrDamaged, path, r.offset, err)
		}
		if !more {
			return nil
		}
		if err := l.addRecord(r.kind, r.data, after); err != nil {
			return fmt.Errorf("%w: %s, before byte %d: %w", ErrDamaged, path, r.offset, err)
		}
	}
}

// addRecord adds the content of a record.
func (l *Log) addRecord(kind uint64, data []byte, after uint64) error {
	if kind == kindChecksum {
		return nil
	}
	m, err := parse(data)
	if err != nil {
		return err
	}

	switch kind {
	case kindMetadata:
		member := m.number(metadataMemberID)
		if l.Member != 0 && l.Member != member {
			return errors.New("it contains the IDs of two members")
		}
		l.Member = member
		l.Cluster = m.number(metadataClusterID)
	case kindEntry:
		return l.addEntry(m, after)
	case kindSnapshot:
		index := m.number(walSnapshotIndex)
		term := m.number(walSnapshotTerm)
		if index > l.last || term > l.term { // the snapshot came from the leader, and replaces the log
			l.forgetHistory()
			l.term = term
		}
	case kindState:
		l.Commit = m.number(hardStateCommit)
	default:
		return fmt.Errorf("unknown record type %d", kind)
	}
	return nil
}

// The types of entries.
const (
	entryNormal = iota
	entryChange
	entryChangeV2 // of several members at once; etcd writes none
)

// truncate removes the entries from an index on.
func (l *Log) truncate(index uint64) {
	l.Requests = slices.DeleteFunc(l.Requests, func(r Request) bool { return r.Index >= index })
	l.Changes = slices.DeleteFunc(l.Changes, func(c Change) bool { return c.Index >= index })
	l.marks = slices.DeleteFunc(l.marks, func(m Mark) bool { return m.Index >= index })
	l.applied = slices.DeleteFunc(l.applied, func(i uint64) bool { return i >= index })
}

// addEntry adds a raftpb.Entry.
func (l *Log) addEntry(entry message, after uint64) error {
	at := Entry{Index: entry.number(entryIndex), Term: entry.number(entryTerm)}
	l.setLast(at)

	switch kind := entry.number(entryType); kind {
	case entryNormal:
		l.addRequest(at, entry.bytes(entryData), after)
		return nil
	case entryChange:
		return l.addChange(at.Index, entry.bytes(entryData))
	default:
		return fmt.Errorf("unknown entry type %d", kind)
	}
}

// setLast makes an entry the last of the log. It replaces those from its index on, which were never committed.
func (l *Log) setLast(at Entry) {
	afterGap := at.Index > l.last+1
	if at.Index <= l.last {
		l.truncate(at.Index)
	} else if afterGap {
		l.forgetHistory()
	}

	if l.First == 0 || afterGap {
		l.First = at.Index
	}
	l.last = at.Index
	l.term = at.Term
}

// addRequest adds the data of a normal entry. A request that cannot be parsed counts as a write.
func (l *Log) addRequest(at Entry, data []byte, after uint64) {
	m, err := parse(data)
	if err != nil || m.writes() {
		if at.Index > after {
			l.Requests = append(l.Requests, m.request(at))
		} else {
			l.applied = append(l.applied, at.Index)
		}
	}

	l.mark(at.Index, at.Term, data)
	l.addPublished(m)
}

// attributesPath matches the v2 key that holds a member's name and client URLs, and captures the member's ID.
var attributesPath = lazy.Regexp(`^/0/members/([0-9a-f]{1,16})/attributes$`)

// addPublished updates l.Published if the request sets a member's attributes through the v2 API.
func (l *Log) addPublished(request message) {
	match := attributesPath().FindSubmatch(request.bytes(v2Path))
	if match == nil || string(request.bytes(v2Method)) != "PUT" {
		return
	}
	id, _ := strconv.ParseUint(string(match[1]), 16, 64) // it has at most 16 digits
	l.Published[id] = slices.Clone(request.bytes(v2Value))
}

// addChange adds a raftpb.ConfChange.
func (l *Log) addChange(index uint64, data []byte) error {
	m, err := parse(data)
	if err != nil {
		return err
	}

	l.Changes = append(l.Changes, Change{
		Index:   index,
		Kind:    ChangeKind(m.number(confChangeType)),
		Member:  m.number(confChangeMemberID),
		Context: slices.Clone(m.bytes(confChangeContext)),
	})
	return nil
}
