package start

// History says how a data directory came to be. Together with the host's Record, it reveals old data.
type History struct {
	// AbsPath is the absolute path of the directory, and Instance its random ID, which copies share.
	AbsPath, Instance string
	// StartCount counts the starts since the first.
	StartCount uint64
	// Unstarted: the member has never started, as just after a restore or a recovery.
	Unstarted bool
	// Joined: the member was added to a running cluster. StartedEmpty: it formed its cluster without any data.
	Joined, StartedEmpty bool
	// Drill: the member was restored as a copy of a cluster that continues.
	Drill bool
	// KeptDir is the absolute path of the directory that the member's recovery has kept, or "". In such a
	// directory, KeptBy is the path of the recovered one.
	KeptDir, KeptBy string
}

// Database describes the database in a data directory.
type Database struct {
	Path string
	// Known is false if the file is missing, empty, locked or damaged. No rule refuses such a database, so that
	// a start can repair it.
	Known       bool
	Incarnation string
	// Members is the number of its current members.
	Members int
	// ListsMember: the directory's member is among its current or removed members.
	ListsMember bool
	// NeedsIncarnation: the member's own database is known to have its cluster's incarnation ID.
	NeedsIncarnation bool
}

// Log describes the Raft log that the settings lead to.
type Log struct {
	Path string
	// External: Path is --wal-dir.
	External bool
	// PreviousPath is the previous place of the member's log, if there is a log there and none at Path.
	PreviousPath string
	// Owner is the instance ID in the log. It is empty if the log is missing or damaged, or if no version after
	// 0.3.0 has opened it.
	Owner string
	// New: a restore has created the member's log, and the member has not opened it yet. Then Used says
	// whether a log without an owner has more entries than a restore writes.
	New, Used bool
}
