package raftstore

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Machine is the state that a Node replicates.
//
// One goroutine at a time calls Command, Configure and Publish: during Open the caller's,
// afterwards raft's. Indexes rise, and none comes twice. The calls must not wait for a disk, a
// network or a client, and must be deterministic. They return no error, because a member that
// cannot apply a committed entry must stop. The Machine halts instead: it then ignores these calls,
// and its owner closes the Node.
type Machine interface {
	// Command applies one committed command. The Machine may keep data. appended is when the leader appended
	// the entry, in nanoseconds since 1970, or 0 if the entry has no time. It is the same on all members.
	Command(index, term uint64, appended int64, data []byte)
	// Configure applies a committed membership.
	Configure(index, term uint64, conf *conclavepb.Configuration)
	// Publish ends a batch of the calls above. It makes the whole batch visible to readers, and
	// answers the requests that wait for it.
	Publish()
	// Halted returns why the Machine has halted, or nil. Safe for concurrent use.
	Halted() error
	// CommitDue writes the queued changes to the state file if they are due. Open calls it between batches, so
	// that replaying a long log does not keep all changes in memory.
	CommitDue() error
	// MayRevoke reports whether a command may revoke the credentials of clients. Raft calls it for each entry
	// that it appends, while other calls may run.
	MayRevoke(command []byte) bool
	// Applied returns the index of the newest published command or membership. Safe for
	// concurrent use.
	Applied() uint64
	// Synced returns the position of the state file: the index and term of its last entry, and
	// the membership at that index. They are zero and nil for a new file.
	Synced() Synced
	// Snapshot opens a copy of the present state file. The caller closes it. Safe for
	// concurrent use.
	Snapshot() (Snapshot, error)
	// Prepare opens and loads a received state file, while the one in use stays as it is. It may
	// take minutes. Other calls may run meanwhile.
	Prepare(path string) (Prepared, error)
}

// Synced is the position of a state file in the log. It is an alias, so that a Machine need not
// import this package.
type Synced = interface {
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
}

// Snapshot is a consistent copy of a state file for another member. It is read once and closed.
// It is an alias, like Synced.
type Snapshot = interface {
	// Position and Membership return the copy's position, as those of Synced do.
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
	// Size returns exactly how many bytes WriteTo writes.
	Size() int64
	io.WriterTo
	io.Closer
}

// Prepared is a received state file that is loaded and not in use yet. The caller either
// installs or closes it. It is an alias, like Synced.
type Prepared = interface {
	// Position and Membership return the file's position, as those of Synced do.
	Position() (index, term uint64)
	Membership() (index uint64, conf *conclavepb.Configuration)
	// Install makes the file the state of the Machine. No entry is applied during the call, and
	// the file has its final name by then. drain closes the old file. It may wait for readers of
	// that file.
	Install() (drain func() error)
	// Close closes the file without installing it.
	Close() error
}

// applier applies raft's committed entries to a Machine. It skips entries that the Machine
// already has, and reports each applied batch to the node.
type applier struct {
	machine      Machine
	awaitDurable func(index uint64) error // waits until index is on stable storage
	onCommit     func(index uint64)
	onMembership func(index uint64, conf *conclavepb.Configuration)
	metrics      *nodeMetrics // nil while the log is replayed
	log          zerolog.Logger
	// memberships are those of the batch that is being applied.
	memberships []committedMembership
}

type committedMembership struct {
	index uint64
	conf  *conclavepb.Configuration
}

// Apply applies a single entry. Raft does not call it for a BatchingFSM.
func (a *applier) Apply(l *raft.Log) any {
	return a.ApplyBatch([]*raft.Log{l})[0]
}

// ApplyBatch applies committed entries to the Machine, in order. It first waits until this
// member has them on stable storage, because raft also counts entries that the leader is still
// writing. If the log fails, raft is being stopped, or the Machine halts, it applies nothing. Raft's
// futures then report a success that did not happen, so Propose checks the Machine.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	if err := a.awaitDurable(logs[len(logs)-1].Index); err != nil {
		return make([]any, len(logs))
	}

	start := time.Now()
	for _, l := range logs {
		a.apply(l)
	}
	a.machine.Publish()
	if a.machine.Halted() != nil { // no read may treat these entries as applied
		a.memberships = nil
		return make([]any, len(logs))
	}

	// The mesh learns the new peers only after the Machine shows which members were removed. Otherwise it
	// would mistake a removed member for a newly added one, and admit it.
	for _, m := range a.memberships {
		a.onMembership(m.index, m.conf)
	}
	a.memberships = a.memberships[:0]

	a.metrics.observeApply(start, len(logs), logs[len(logs)-1].Index)
	a.onCommit(logs[len(logs)-1].Index)
	return make([]any, len(logs))
}

func (a *applier) apply(l *raft.Log) {
	if l.Index <= a.machine.Applied() {
		return
	}

	switch l.Type {
	case raft.LogCommand:
		a.machine.Command(l.Index, l.Term, unixNanos(l.AppendedAt), l.Data)
	case raft.LogConfiguration:
		conf, err := decodeConfiguration(raft.DecodeConfiguration(l.Data))
		if err != nil {
			a.log.Panic().Err(err).Uint64("index", l.Index).Msg("cannot decode a membership entry")
		}
		a.machine.Configure(l.Index, l.Term, conf)
		a.memberships = append(a.memberships, committedMembership{l.Index, conf})
	}
}

// Snapshot offers nothing, because the state file is the snapshot.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	return nil, raft.ErrNothingNewToSnapshot
}

// Restore fails. This package never replaces the state through raft.
func (a *applier) Restore(source io.ReadCloser) error {
	source.Close()
	return errNoRestore
}
