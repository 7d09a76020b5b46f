package revert

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// Backups reads the history of a cluster from a backup store: from one branch, and from its ancestors
// what was before a restore, a recovery or a rollback.
type Backups struct {
	Store   branch.Store
	KeyFile string
	// Cluster is the ID of the running cluster's branch. Named is a backup whose branch to read instead, or zero.
	Cluster string
	Named   backup.Name
	// Dir is an empty, private directory for a decrypted copy of the database. The caller removes it.
	Dir string
	// Notef reports which backup is read.
	Notef func(format string, args ...any)

	tree *branch.Tree
	// own is the cluster's branch, and head the one to read. They are nil if the store lacks them.
	own, head *branch.Branch
}

// A State is the database as it was at some time. The caller closes it.
type State struct {
	pb.KVClient // only Range works
	cursor      *restore.Cursor
}

// Close releases the state. Responses are invalid afterwards.
func (s *State) Close() { _ = s.cursor.Close() } // the file is not used again

// Lookup is a client.Lookup.
func (s *State) Lookup(_ context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
	return s.cursor.LookupTimes(r, time.Now().Unix()), nil
}

// Range implements pb.KVClient.
func (s *State) Range(_ context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	return s.cursor.Range(r)
}

// KV returns a client that supports Get.
func (s *State) KV() clientv3.KV { return clientv3.NewKVFromKVClient(s, nil) }

// Scan reads the keys at a revision.
func (s *State) Scan(keys Keys, revision int64) Scan {
	return s.cursor.Scan(&pb.RangeRequest{Key: []byte(keys.Key), RangeEnd: []byte(keys.End), Revision: revision})
}

// revisionOf returns the revision of a target, if the state can be read there.
func (s *State) revisionOf(target segment.Target) (int64, error) {
	if target.Revision == 0 {
		return timeline.Revision(target.Time, s.cursor.LookupTimes(&conclavepb.LookupRequest{Time: target.Time.Unix()}, time.Now().Unix()))
	}
	_, err := s.cursor.Range(&pb.RangeRequest{Key: []byte{0}, Revision: target.Revision, CountOnly: true})
	return target.Revision, err
}

// list lists the store, once.
func (b *Backups) list(ctx context.Context) (err error) {
	if b.tree != nil {
		return nil
	}
	if b.tree, err = branch.Read(ctx, b.Store); err != nil {
		return err
	}

	b.own = b.tree.Find(b.Cluster)
	for _, o := range b.tree.Branches { // a rollback without a record leaves the ID in the names unchanged
		if n := len(o.Snapshots); n > 0 && b.Cluster != "" && o.Snapshots[n-1].Incarnation == b.Cluster {
			b.own = o
		}
	}

	b.head = b.own
	if b.Named != (backup.Name{}) {
		if b.head = b.tree.Containing(b.Named); b.head == nil {
			return fmt.Errorf("%s has no backup %s", b.Store.Name, b.Named)
		}
	}
	return nil
}

// InCluster reports whether the cluster's own history is right about a target, unless it is compacted.
// A cluster maps a time from before its branch to a state that it has inherited, and not to the one that
// clients saw then. It also gives another meaning to the revisions of a named branch.
func (b *Backups) InCluster(ctx context.Context, target segment.Target) (bool, error) {
	if target.Time.IsZero() && b.Named == (backup.Name{}) {
		return true, nil
	}
	if err := b.list(ctx); err != nil {
		return false, err
	}
	return b.head == b.own && (target.Revision > 0 || b.tree.Locate(b.head, target) == b.head), nil
}

// Branched reports whether the backups that were read have ancestors, so that a revision may not identify a state.
func (b *Backups) Branched() bool { return b.tree != nil && len(b.tree.Lineage(b.head)) > 1 }

const otherIncarnationHint = "to read another incarnation, append the name of one of its backups to the location (see conclave snapshot list)"

// locate returns the branch that was current at a target.
func (b *Backups) locate(ctx context.Context, target segment.Target) (*branch.Branch, error) {
	if err := b.list(ctx); err != nil {
		return nil, err
	}
	if b.head == nil {
		return nil, fmt.Errorf("%s has no backup of incarnation %s; %s", b.Store.Name, b.Cluster, otherIncarnationHint)
	}
	return b.tree.Locate(b.head, target), nil
}

// wrapError adds the branch and the store to an error, which may be nil.
func (b *Backups) wrapError(o *branch.Branch, err error) error {
	if errors.Is(err, segment.ErrOutside) && len(b.tree.Branches) > 1 {
		err = fmt.Errorf("%w; %s", err, otherIncarnationHint)
	}
	if err != nil {
		err = fmt.Errorf("incarnation %s in %s: %w", o.ID, b.Store.Name, err)
	}
	return err
}

func (b *Backups) open(ctx context.Context, o *branch.Branch, w segment.Window, target segment.Target) (*State, error) {
	cursor, err := restore.Open(ctx, segment.Reader{Store: b.Store, KeyFile: b.KeyFile}, w, target, filepath.Join(b.Dir, "db"))
	if errors.Is(err, backup.ErrNoKey) {
		err = fmt.Errorf("%w; with the right key, the last restorable point is %s", err, w.Last)
	}
	if err != nil {
		return nil, err
	}

	for _, err := range cursor.Skipped {
		b.Notef("Warning: %v", err)
	}
	if o != b.own {
		b.Notef("Reading incarnation %s, not the cluster's current one.", o.ID)
	}
	b.Notef("Using backup %s", cursor.Base)
	return &State{cursor: cursor}, nil
}

// startsAfter reports whether a window begins after a target.
func startsAfter(w segment.Window, t segment.Target) bool {
	if t.Revision > 0 {
		return w.First.Revision > t.Revision
	}
	return w.First.Time.After(t.Time)
}

// At returns a state that can be read at a target. It must be closed before the next call.
func (b *Backups) At(ctx context.Context, target segment.Target) (*State, error) {
	o, err := b.locate(ctx, target)
	if err != nil {
		return nil, err
	}
	s, err := b.at(ctx, o, target)
	return s, b.wrapError(o, err)
}

func (b *Backups) at(ctx context.Context, o *branch.Branch, target segment.Target) (*State, error) {
	windows := o.Windows()
	replayTo := target
	w, outsideErr := segment.Find(windows, target)
	if outsideErr != nil { // the next snapshot may not have compacted the target yet
		next := slices.IndexFunc(windows, func(w segment.Window) bool { return startsAfter(w, target) })
		if next < 0 {
			return nil, outsideErr
		} else if first := windows[next].First; target.Revision == 0 && time.Until(first.Time) > time.Minute {
			return nil, fmt.Errorf("the next backup is dated in the future, at %s, so a clock was wrong, and the backups cannot be searched by time: specify a revision", first)
		}
		w = windows[next]
		replayTo = segment.Target{Revision: windows[next].First.Revision}
	}

	s, err := b.open(ctx, o, w, replayTo)
	if err != nil {
		return nil, err
	}

	if err = s.cursor.Finish(ctx, replayTo, windows); err == nil {
		if _, err = s.revisionOf(target); err != nil && outsideErr != nil {
			err = outsideErr
		}
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
