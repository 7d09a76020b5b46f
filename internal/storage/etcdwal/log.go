package etcdwal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
)

// ErrDamaged: the log cannot be read to its end. This happens if the process was killed during
// a write; etcd repairs it when it starts.
var ErrDamaged = errors.New("etcd's WAL is damaged or truncated")

// fileName is that of a log file: a number and the index of its first entry, in hex.
var fileName = regexp.MustCompile(`^[0-9a-f]{16}-[0-9a-f]{16}\.wal$`)

// Files returns the paths of etcd's log files in a directory, oldest first. It returns none if
// the directory does not exist.
func Files(dir string) []string {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	var paths []string
	for _, e := range entries { // sorted by name
		if fileName.MatchString(e.Name()) {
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

	applied []uint64 // the indexes of the other such entries
	term    uint64   // of the last entry, or of a snapshot that has replaced it
	marks   []Mark
	partial bool // marks does not go back to the first entry
}

// A Request is an entry that may change the state file.
type Request struct {
	Entry
	kind    int32 // a key of subjectFields, or 0
	subject int64 // the revision of a compaction, or the ID of a lease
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
	for r := newRecords(f, info.Size(), chain); ; {
		more, err := r.read()
		if err != nil {
			return fmt.Errorf("%w: %s, byte %d: %w", ErrDamaged, path, r.at, err)
		}
		if !more {
			return nil
		}
		if err := l.addRecord(r.kind, r.data, after); err != nil {
			return fmt.Errorf("%w: %s, before byte %d: %w", ErrDamaged, path, r.at, err)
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
		if l.Member != 0 && l.Member != m.number(1) {
			return errors.New("it contains the IDs of two members")
		}
		l.Member, l.Cluster = m.number(1), m.number(2)
	case kindEntry:
		return l.entry(m.number(1), m.number(2), m.number(3), m.bytes(4), after)
	case kindSnapshot:
		if m.number(1) > l.last || m.number(2) > l.term { // it is the leader's, and replaces the log
			l.forgetHistory()
			l.term = m.number(2)
		}
	case kindState:
		l.Commit = m.number(3)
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

var attributesPath = regexp.MustCompile(`^/0/members/([0-9a-f]{1,16})/attributes$`)

// truncate removes the entries from an index on.
func (l *Log) truncate(index uint64) {
	l.Requests = slices.DeleteFunc(l.Requests, func(r Request) bool { return r.Index >= index })
	l.Changes = slices.DeleteFunc(l.Changes, func(c Change) bool { return c.Index >= index })
	l.marks = slices.DeleteFunc(l.marks, func(m Mark) bool { return m.Index >= index })
	l.applied = slices.DeleteFunc(l.applied, func(i uint64) bool { return i >= index })
}

// entry adds an entry. It replaces those from its index on, which were never committed.
func (l *Log) entry(kind, term, index uint64, data []byte, after uint64) error {
	if index <= l.last {
		l.truncate(index)
	} else if index > l.last+1 {
		l.forgetHistory()
	}
	if l.First == 0 || index > l.last+1 {
		l.First = index
	}
	l.last = index
	l.term = term
	switch kind {
	case entryNormal:
		r, err := parse(data)
		switch writes := err != nil || r.writes(); {
		case writes && index > after:
			l.Requests = append(l.Requests, r.request(Entry{Index: index, Term: term}))
		case writes:
			l.applied = append(l.applied, index)
		}
		l.mark(index, term, data)
		if member := attributesPath.FindSubmatch(r.bytes(3)); member != nil && string(r.bytes(2)) == "PUT" {
			id, _ := strconv.ParseUint(string(member[1]), 16, 64) // it has at most 16 digits
			l.Published[id] = slices.Clone(r.bytes(4))
		}
	case entryChange:
		m, err := parse(data)
		if err != nil {
			return err
		}
		l.Changes = append(l.Changes, Change{Index: index, Kind: ChangeKind(m.number(2)), Member: m.number(3), Context: slices.Clone(m.bytes(4))})
	default:
		return fmt.Errorf("unknown entry type %d", kind)
	}
	return nil
}

// idle are the fields of etcd's InternalRaftRequest that change nothing in the state file, or
// only what members publish again when they start.
var idle = []int32{
	1, 100, // the request's number, and its header
	2,                                  // a request of the v2 API
	3,                                  // a range
	11,                                 // how much time leases have left
	1012, 1013, 1102, 1106, 1107, 1202, // a login, and reads of users and roles
	1300, 1301, 1302, 9900, // versions, names and client URLs of members, downgrades
}

// Fields of InternalRaftRequest.
const (
	compactRequest = 7
	grantRequest   = 8
	revokeRequest  = 9
	alarmRequest   = 10
)

// subjectFields has the field with Request.subject for each kind of request.
var subjectFields = map[int32]int32{compactRequest: 1, grantRequest: 2, revokeRequest: 1}

// request describes a request that writes.
func (m message) request(at Entry) Request {
	for _, f := range m {
		if number, known := subjectFields[f.number]; known {
			if body, err := parse(f.data); err == nil {
				return Request{Entry: at, kind: f.number, subject: int64(body.number(number))}
			}
		}
	}
	return Request{Entry: at}
}

// methods are those of requests of the v2 API, by which members of 3.4 publish their
// names. They are not wrapped, with the method as field 2.
var methods = []string{"PUT", "POST", "GET", "QGET", "DELETE", "SYNC"}

// writes reports whether a request may change the state file.
func (m message) writes() bool {
	if slices.Contains(methods, string(m.bytes(2))) {
		return false
	}
	return slices.ContainsFunc(m, func(f field) bool {
		if f.number == alarmRequest {
			alarm, err := parse(f.data)
			return err != nil || alarm.number(1) != 0 // 0 only lists the alarms
		}
		return !slices.Contains(idle, f.number)
	})
}
