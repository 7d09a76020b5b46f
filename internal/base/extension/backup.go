package extension

import (
	"context"
	"io"
	"time"
)

// ContinuousMember is a backup.Member whose snapshots can serve as bases for continuous backup.
type ContinuousMember[Name any] interface {
	// Continues is called before Save, and reports whether the next snapshot is such a base.
	Continues(context.Context) bool
	// IndexOf returns the index of the last log entry in a file of Save.
	IndexOf(path string) (uint64, error)
	// MinIndex returns the lowest index that the newest backup must have. The channel receives a
	// value when that may have risen.
	MinIndex() (uint64, <-chan struct{})
	// FirstBases returns the backups without which stored changes could not be restored.
	FirstBases(context.Context) ([]Name, error)
}

// HistoryExaminer is a backup.Member that knows how the backups in the store are related.
type HistoryExaminer[Stored, Name any] interface {
	// Snapshots replaces Store.List. It may omit the backups with other cluster IDs.
	Snapshots(context.Context) ([]Stored, error)
	// Examine is called with that list before a backup is stored, and may change Options.Incarnation.
	// It returns Stats.Conflict and Stats.Others, and whether a backup is due now.
	Examine(ctx context.Context, list []Stored, last Name) (conflict, others string, due bool, err error)
}

// Adopter is a backup.Member whose cluster may have adopted the built-in CA while it was running.
type Adopter interface {
	// AdoptedAt returns when it did, or the zero time.
	AdoptedAt() time.Time
}

// LossReporter is a backup.Member whose snapshots may lack values.
type LossReporter interface {
	// Incomplete reports whether a file written by Save lacks values.
	Incomplete(path string) (bool, error)
}

// IsolationReporter is a backup.Member that takes snapshots even if it is cut off from its cluster.
type IsolationReporter interface {
	// IsolatedSince returns a time at which its state was current, if no leader confirms that it still is, and otherwise zero.
	IsolatedSince(context.Context) time.Time
}

// ObjectStore is a backup.Store that gives access to all its objects, snapshots included. Their names begin
// with "conclave-". A request that makes no progress fails within about a minute.
type ObjectStore interface {
	// ListFrom calls each, in ascending order, for the objects whose names start with prefix and sort
	// after the given name. It stops when each returns false. The listing may be stale.
	ListFrom(ctx context.Context, prefix, after string, each func(name string, size int64) bool) error
	// PutObject stores an object atomically, and returns nil only after verifying it.
	PutObject(ctx context.Context, name string, from io.ReadSeeker, size int64) error
	// OpenObject reads an object. Error: fs.ErrNotExist.
	OpenObject(ctx context.Context, name string) (io.ReadCloser, error)
	// DeleteObject succeeds if the object does not exist.
	DeleteObject(ctx context.Context, name string) error
}
