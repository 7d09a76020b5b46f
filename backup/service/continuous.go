package service

import (
	"context"
	"encoding/binary"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/backup/shipper"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// newKeeper returns the Keeper of this member. With --backup-continuous it also starts the Shipper.
func (b *Service) newKeeper(o backup.Options) (*backup.Keeper, error) {
	o.Member = b.source
	if backup.Command(b.Destination) != "" {
		return backup.New(o), nil
	}

	store, err := branch.StoreOf(o.Store, b.Destination)
	if err != nil {
		return nil, err
	}
	store.Own = o.Own

	tracking := branch.TrackerOptions{Store: store, Member: b.source, Cluster: o.Cluster, ID: o.ID, Now: o.Now, Log: b.Log}
	if !b.Continuous {
		o.Examiner = branch.NewTracker(tracking)
		return backup.New(o), nil
	}

	entries := &segmentSource{}
	s := shipper.New(shipper.Options{
		Store: store, Member: entries, PerMemberStore: o.Own, MaxLoss: b.MaxLoss, Keep: o.Keep, To: o.To, Keys: o.KeyIDs(),
		TrialSpan: min(o.Every/6, 10*time.Minute),
		Dir:       filepath.Join(filepath.Dir(o.Dir), "segments"), Cluster: o.Cluster, ID: o.ID, Log: b.Log,
	})
	tracking.Resumed = s.WaitResumed
	entries.trackedSource = trackedSource{b.source, branch.NewTracker(tracking)}
	o.Examiner = entries.Tracker
	o.Continuous = continuousSource{s}
	entries.keeper = backup.New(o)

	if !o.Own {
		b.Mesh.Handle(kindSegments, func(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
			var p shipper.Progress
			if _, err := binary.Decode(payload, binary.BigEndian, &p); err != nil {
				return nil, err
			}
			return binary.Append(nil, binary.BigEndian, s.MergeProgress(p))
		})
	}

	b.shipper.Store(s)
	b.registerShipper(s)
	// It runs until the client port is closed, so that its last segment has all changes.
	b.runBackups(b.shipping, s.Run)
	return entries.keeper, nil
}

// Retain returns the first log entry that continuous backup still needs. known is false until that has started.
func (b *Service) Retain() (index uint64, known bool) {
	s := b.shipper.Load()
	if s == nil {
		return 0, false
	}
	return s.Retain(), true
}

// continuousSource gives a Keeper access to the continuous backup.
type continuousSource struct{ *shipper.Shipper }

func (continuousSource) IndexOf(path string) (uint64, error) {
	found, err := fsm.Peek(path)
	return found.Index, err
}

// segmentSource gives package shipper access to this member.
type segmentSource struct {
	trackedSource
	keeper *backup.Keeper
}

func (s *segmentSource) Applied() (at segment.Position, incarnation string) {
	view := s.Member.View()
	return segment.Position{ID: segment.ID{Index: view.Applied, Term: view.Term}, Revision: view.KV.Rev()}, view.BranchID()
}

func (s *segmentSource) Entry(index uint64) (segment.Entry, error) {
	e, ok, err := s.Node.AppliedEntry(index)
	if !ok && err == nil {
		err = shipper.ErrTruncated
	}
	return segment.Entry{Index: e.Index, Term: e.Term, Time: e.Time, Type: e.Type, Data: e.Data}, err
}

func (*segmentSource) Quiet(e segment.Entry) bool { return e.Type != 0 || fsm.Quiet(e.Data) }

func (s *segmentSource) Base() uint64 {
	if last := s.keeper.Stats().Last.Name; last.Incarnation == s.Member.View().BranchID() {
		return last.Index
	}
	return 0
}

func (s *segmentSource) Replay(ctx context.Context, path string, from segment.Reader, segments segment.Run) error {
	want, err := s.Machine.HashKVThrottled(segments.End().Revision, wait.HalfSpeed(ctx)) // before a compaction removes that revision
	if err != nil {
		return err
	}
	return s.restores.run(ctx, ofSegments, s.Member.View().KV.IndexBytes(), func() error {
		return restore.Check(ctx, path, from, segments, want)
	})
}

func (s *segmentSource) Exchange(ctx context.Context, own shipper.Progress) (all []shipper.Progress) {
	payload, err := binary.Append(nil, binary.BigEndian, own)
	if err != nil {
		return nil
	}
	s.broadcast(ctx, kindSegments, payload, func(answer []byte) {
		var p shipper.Progress
		if _, err := binary.Decode(answer, binary.BigEndian, &p); err == nil {
			all = append(all, p)
		}
	})
	return all
}
