package undo

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/conclavepb"
	"github.com/conclave-kv/conclave/internal/moment"
	"github.com/conclave-kv/conclave/internal/restore"
	"github.com/conclave-kv/conclave/internal/segment"
)

// Backups reads the history of one incarnation from a backup store.
type Backups struct {
	segment.Reader
	Incarnation string
	// Dir is an empty, private directory for a decrypted copy of the database. The caller removes it.
	Dir string
	// Notef reports which backup is read.
	Notef func(format string, args ...any)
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
		return moment.Revision(target.Time, s.cursor.LookupTimes(&conclavepb.LookupRequest{Time: target.Time.Unix()}, time.Now().Unix()))
	}
	_, err := s.cursor.Range(&pb.RangeRequest{Key: []byte{0}, Revision: target.Revision, CountOnly: true})
	return target.Revision, err
}

func (b *Backups) windows(ctx context.Context) ([]segment.Window, error) {
	all, err := segment.List(ctx, b.Store)
	if err != nil {
		return nil, err
	}
	windows := all.Of(b.Incarnation).Windows()
	if len(windows) == 0 {
		return nil, fmt.Errorf("the store has no backup of incarnation %s; to read those of another, append the name of one to the destination (see conclave snapshot list)", b.Incarnation)
	}
	return windows, nil
}

func (b *Backups) open(ctx context.Context, w segment.Window, target segment.Target) (*State, error) {
	cursor, err := restore.Open(ctx, b.Reader, w, target, filepath.Join(b.Dir, "db"))
	if errors.Is(err, backup.ErrNoKey) {
		err = fmt.Errorf("%w; with the right key, the last restorable point is %s", err, w.Last)
	}
	if err != nil {
		return nil, err
	}
	for _, err := range cursor.Skipped {
		b.Notef("Warning: %v", err)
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

// At returns a state that can be read at a target. It may be called once.
func (b *Backups) At(ctx context.Context, target segment.Target) (*State, error) {
	windows, err := b.windows(ctx)
	if err != nil {
		return nil, err
	}
	replayTo := target
	w, outside := segment.Find(windows, target)
	if outside != nil { // the next snapshot may not have compacted the target yet
		next := slices.IndexFunc(windows, func(w segment.Window) bool { return startsAfter(w, target) })
		if next < 0 {
			return nil, outside
		}
		w, replayTo = windows[next], segment.Target{Revision: windows[next].First.Revision}
	}
	s, err := b.open(ctx, w, replayTo)
	if err != nil {
		return nil, err
	}
	if err = s.cursor.Finish(ctx, replayTo, windows); err == nil {
		if _, err = s.revisionOf(target); err != nil && outside != nil {
			err = outside
		}
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// ErrNoChanges means that the backups have no segments from before the end of a history.
var ErrNoChanges = errors.New("the backups have no earlier changes; members store them only with --backup-continuous")

// History calls each for the changes after one target and up to another. Without after, it goes back as far as
// it can without a gap; without upTo, it continues to the newest change. The times are those of the leader's
// clock. It may be called once. Error: ErrNoChanges, before any call of each.
func (b *Backups) History(ctx context.Context, keys Keys, after, upTo segment.Target, each func(time.Time, *mvccpb.Event) error) error {
	windows, err := b.windows(ctx)
	if err != nil {
		return err
	}
	if after == (segment.Target{}) {
		for _, w := range windows {
			if len(w.Segments) > 0 && (upTo == segment.Target{} || !startsAfter(w, upTo)) {
				after.Revision = w.First.Revision
			}
		}
		if after.Revision == 0 {
			return ErrNoChanges
		}
		b.Notef("The backups have the changes after revision %d.", after.Revision)
	}
	w, err := segment.Find(windows, after)
	if err != nil {
		return err
	}
	s, err := b.open(ctx, w, after)
	if err != nil {
		return err
	}
	defer s.Close()
	start, err := s.start(ctx, after)
	if err != nil {
		return err
	}
	err = s.cursor.Observe([]byte(keys.Key), []byte(keys.End), func(at time.Time, e *mvccpb.Event) error {
		if rev := e.Kv.ModRevision; rev <= start || upTo.Revision > 0 && rev > upTo.Revision {
			return nil // one entry can have several revisions
		}
		return each(at, e)
	})
	if err == nil {
		err = s.cursor.Advance(ctx, upTo)
	}
	if err == nil && (upTo.Revision > w.Last.Revision || upTo.Revision == 0 && w.Broken() && (upTo.Time.IsZero() || upTo.Time.After(w.Last.Time))) {
		err = fmt.Errorf("the history is incomplete: the backups lack the changes directly after %s", w.Last)
	}
	return err
}

// start returns the revision of a target, and leaves the state at or before it.
func (s *State) start(ctx context.Context, target segment.Target) (int64, error) {
	if target.Revision > 0 {
		return target.Revision, nil
	}
	if err := s.cursor.Advance(ctx, target); err != nil {
		return 0, err
	}
	revision, err := s.revisionOf(target)
	if err == nil && revision < s.cursor.At.Revision {
		err = fmt.Errorf("the backups have the changes only after %s", s.cursor.At)
	}
	return revision, err
}
