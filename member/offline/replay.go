package offline

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Entry is a committed entry of the Raft log.
type Entry struct {
	Index, Term uint64
	// Time is when the leader appended the entry.
	Time time.Time
	// Type and Data are Raft's.
	Type uint8
	Data []byte
	// Revision is the revision that the cluster had after this entry, or 0 if that is unknown.
	Revision int64
}

// ErrDiverged means that an entry does not continue the state of a Replay, or has another result
// than it had in the cluster.
var ErrDiverged = errors.New("the changes do not match the snapshot")

// A Replay applies log entries to a private copy of a snapshot. The same snapshot and the same
// calls always result in the same records. It is not safe for concurrent use.
type Replay struct {
	options     fsm.Options
	machine     *fsm.Machine // nil if it could not be opened again
	index, term uint64
	unpublished int // bytes
	stream      *kv.Stream
	observe     func(time.Time, *mvccpb.Event) error
}

// publishBytes bounds the entries between two publications.
const publishBytes = 1 << 20

// OpenReplay verifies the snapshot at path, and turns it into a state file in place.
func OpenReplay(path string) (*Replay, error) {
	f, size, err := openSnapshotFile(path, false)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.Close(), VerifyChecksum(path)); err != nil {
		return nil, err
	}
	if err := os.Truncate(path, size); err != nil {
		return nil, err
	}

	r := &Replay{options: fsm.Options{Path: path, Quota: size + replayHeadroom, Scale: budget.Scaled, Log: zerolog.Nop()}}
	if err := r.open(); err != nil {
		return nil, err
	}
	r.index, r.term = r.machine.View().Applied, r.machine.View().Term
	return r, nil
}

func (r *Replay) open() (err error) {
	if r.machine, err = fsm.Open(r.options); errors.Is(err, fsm.ErrCorrupt) {
		return fmt.Errorf("%w: %w", fsm.ErrNotSnapshot, err)
	}
	return err
}

// Position returns the index and the term of the last entry in the state.
func (r *Replay) Position() (index, term uint64) { return r.index, r.term }

// Revision returns the revision of the state.
func (r *Replay) Revision() int64 { return r.machine.Revision() }

// BranchID returns the ID in the names of the backups of the snapshot's cluster, or "".
func (r *Replay) BranchID() string { return r.machine.View().BranchID() }

// WrittenAt returns when the current revision was written, or the zero time if that is unknown.
func (r *Replay) WrittenAt() time.Time {
	r.machine.Publish()
	times := r.machine.View().LookupTimes(&conclavepb.LookupRequest{Revisions: []int64{r.Revision()}}, time.Now().Unix()).GetTimes()
	if times[0] == 0 {
		return time.Time{}
	}
	return time.Unix(times[0], 0)
}

// Observe makes Apply report each later change of the keys in a range, with the previous value and
// the time of its entry. key and end are as in a request. Call it at most once.
func (r *Replay) Observe(key, end []byte, each func(at time.Time, event *mvccpb.Event) error) error {
	r.machine.Publish()
	r.stream = r.machine.Hub().NewStream()
	r.observe = each
	_, err := r.stream.Create(0, kv.Watch{Key: key, End: end, PrevKV: true})
	return err
}

// Apply applies the next entry, and may keep its data. After an error, only Close may be called.
// Errors: ErrDiverged, and those of the function passed to Observe.
func (r *Replay) Apply(e Entry) (err error) {
	if e.Index != r.index+1 {
		return fmt.Errorf("%w: expected log entry %d, got %d", ErrDiverged, r.index+1, e.Index)
	}

	if err := r.apply(e); err != nil {
		return err
	}
	if got := r.Revision(); e.Revision != 0 && got != e.Revision {
		return fmt.Errorf("%w: log entry %d results in revision %d, expected %d", ErrDiverged, e.Index, got, e.Revision)
	}

	r.index, r.term = e.Index, e.Term
	// Publish in batches, unless an observer needs the events of each entry.
	if r.unpublished += len(e.Data); r.unpublished < publishBytes && r.stream == nil {
		return nil
	}

	r.machine.Publish()
	r.unpublished = 0
	if err := r.report(e.Time); err != nil {
		return err
	}
	return r.machine.CommitDue()
}

// apply turns the panic with which a member refuses an unreadable entry into an error.
func (r *Replay) apply(e Entry) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("cannot apply log entry %d, which may be from a newer version of conclave: %v", e.Index, p)
			r.machine.Halt(err)
		}
	}()
	raftstore.ApplyDetached(r.machine, e.Index, e.Term, e.Type, e.Time, e.Data, zerolog.Nop())
	return r.machine.Halted()
}

// report passes the events of the last entry to the observer.
func (r *Replay) report(at time.Time) error {
	if r.stream == nil {
		return nil
	}

	r.machine.Hub().Route()
	for {
		u, ok, err := r.stream.Next()
		switch {
		case !ok || err != nil:
			return err
		case u.Kind == kv.Canceled:
			return cmp.Or(u.Err, kv.ErrCompacted)
		}

		for _, event := range u.Events {
			if err := r.observe(at, event.WithPrev()); err != nil {
				return err
			}
		}
	}
}

// Range answers a request as a member with this state would. The response is valid until Close.
func (r *Replay) Range(req *pb.RangeRequest) (*pb.RangeResponse, error) {
	r.machine.Publish()
	return r.machine.View().KV.Range(req)
}

// HashKV returns the hash of the history up to a revision, as a member does. 0 means the newest.
func (r *Replay) HashKV(revision int64) (kv.Hash, error) {
	r.machine.Publish()
	return r.machine.HashKV(revision)
}

// RestoreLost makes lost values readable, as kv.RestoreLost does. Apply must not be called afterwards,
// because an entry could have another result than it had in the cluster. After an error, only Close may be called.
func (r *Replay) RestoreLost(copies map[string][]byte) error {
	err := r.Close()
	r.machine = nil
	if err != nil {
		return err
	}

	if err := fsm.RestoreLost(r.options.Path, copies); err != nil {
		return err
	}
	return r.open()
}

// Close writes the state file. It can then be used as a snapshot without a checksum.
func (r *Replay) Close() error {
	if r.machine == nil {
		return nil
	}
	r.machine.Publish()
	if r.stream != nil {
		r.stream.Close()
	}
	return r.machine.Close()
}
