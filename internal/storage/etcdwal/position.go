package etcdwal

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// An Entry identifies an entry of the log.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// A Position says how far the database and the log of a stopped member have come. A "write" is a Request.
type Position struct {
	// Index is a committed entry up to which the database has all writes.
	Index    uint64 `json:"index"`
	Revision int64  `json:"revision"`
	// LastWrite is the last write that the member knew to be committed, or 0 if the log has none.
	LastWrite uint64 `json:"last_write,omitempty"`
	// Pending has the last write of each term beyond the commit index. A log that has an entry also has the
	// earlier ones of that term (Log Matching, section 5.3 of the Raft paper).
	Pending []Entry `json:"pending,omitempty"`
	// Change is the last membership change beyond Index, or 0.
	Change uint64 `json:"change,omitempty"`
	// Restored: the log has never had a leader, as after `etcdutl snapshot restore`.
	Restored bool    `json:"restored,omitempty"`
	History  History `json:"history,omitzero"`
}

// Database describes the state file that belongs to a log.
type Database struct {
	Dir                 string // has the file, and the snapshots
	Index               uint64 // as recorded in the file, and given to Read
	Revision, Compacted int64
	Leases              map[int64]bool
}

// Position returns the position of the member that has this log and a database.
func (l *Log) Position(db Database) Position {
	commit := max(l.Commit, db.Index) // after a kill, the log lacks the latest commit index
	p := Position{Index: l.effectiveIndex(db, commit), Revision: db.Revision, Restored: l.term == 1, History: l.History()}

	if n := len(l.applied); n > 0 {
		p.LastWrite = l.applied[n-1]
	}
	for i, r := range l.Requests {
		switch {
		case r.Index <= commit:
			p.LastWrite = r.Index
		case i+1 == len(l.Requests) || l.Requests[i+1].Term != r.Term:
			p.Pending = append(p.Pending, r.Entry)
		}
	}

	// The entries between the database and the log are in a snapshot that etcd has not installed yet.
	if l.First > db.Index+1 && db.awaitsSnapshot() {
		p.Index = db.Index
		p.LastWrite = max(p.LastWrite, l.First-1)
	}
	if n := len(l.Changes); n > 0 && l.Changes[n-1].Index > p.Index {
		p.Change = l.Changes[n-1].Index
	}
	return p
}

// effectiveIndex returns the last committed entry up to which a replay would not change the database. etcd 3.4
// records its index only when a key changes, so the data must show whether it has applied the later requests.
func (l *Log) effectiveIndex(db Database, commit uint64) (index uint64) {
	// differs has the leases whose state after the replay so far is not that of the database. index advances
	// only while there are none.
	differs, revoked := map[int64]bool{}, map[int64]bool{} // by lease
	for _, r := range l.Requests {
		if r.Index > commit {
			break
		}
		if len(differs) == 0 {
			index = r.Index - 1
		}

		switch {
		case r.kind == compactRequest && r.subject <= db.Compacted: // already applied
		case r.kind == revokeRequest, r.kind == grantRequest && !revoked[r.subject]: // the ID is not reused
			revoked[r.subject] = r.kind == revokeRequest
			delete(differs, r.subject)
			if db.Leases[r.subject] == revoked[r.subject] {
				differs[r.subject] = true
			}
		default:
			return index
		}
	}

	if len(differs) > 0 {
		return index
	}
	return commit
}

// awaitsSnapshot reports whether etcd has received a newer database, and stopped before it put that in place.
func (db Database) awaitsSnapshot() bool {
	entries, _ := os.ReadDir(db.Dir) // Members reports the error
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		name, received := strings.CutSuffix(e.Name(), ".snap.db")
		index, _ := strconv.ParseUint(name, 16, 64) // 0 for other files
		return received && index > db.Index
	})
}
