package branch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
)

// State describes a member's own branch.
type State struct {
	// ID is that of the branch.
	ID string
	// Record is the branch's record as text, or empty.
	Record string
	// Index and Revision are those of the last applied entry.
	Index    uint64
	Revision int64
}

// Member is the Tracker's own member.
type Member interface {
	// Leads reports whether this member is the leader. The channel is closed when that may have changed.
	Leads() (bool, <-chan struct{})
	// Sync returns when the member has applied all entries that were committed before the call.
	Sync(context.Context) error
	State() State
	// Start commits a record, unless the cluster's record has changed since the given state.
	Start(ctx context.Context, r Record, since State) error
}

// TrackerOptions configure a Tracker.
type TrackerOptions struct {
	Store       Store
	Member      Member
	Cluster, ID uint64 // of this member
	// Resumed returns nil once continuous backup has checked the last segment in the store. It is nil
	// without continuous backup.
	Resumed func(context.Context) error
	Now     func() time.Time
	Log     zerolog.Logger
}

// A Tracker keeps the snapshots of a running cluster in their branch. It stores the cluster's record,
// starts a new branch after a rollback, and notices competing branches. The Keeper of package backup
// calls it every minute, so it needs only a few requests, whatever the size of the store.
type Tracker struct {
	o TrackerOptions

	// baseline is nil if none was taken since the last examination.
	baseline *baseline
	// endChecked says that the segments of an earlier continuous backup were compared with the baseline.
	endChecked bool

	// Caches of objects whose later changes, if any, do not affect the result.
	records map[string]Record
	claims  map[string][]Claim          // on other branches
	ends    map[string][]segment.Stored // of the other branches

	// foreign is the cached result of hasForeign, from foreignAt. aliveAt is when Examine last requested a snapshot.
	foreign            bool
	foreignAt, aliveAt time.Time
}

// NewTracker returns a Tracker. Only Fork may be called concurrently.
func NewTracker(o TrackerOptions) *Tracker {
	return &Tracker{o: o, records: map[string]Record{}, claims: map[string][]Claim{}, ends: map[string][]segment.Stored{}}
}

// Snapshots lists the snapshots with this cluster's ID.
func (t *Tracker) Snapshots(ctx context.Context) ([]backup.Stored, error) {
	t.takeBaseline(ctx)
	return segment.ListSnapshots(ctx, t.o.Store, t.o.Cluster, t.o.Now())
}

// livenessInterval is the minimum time between two snapshots that are taken only to show that the cluster is alive.
const livenessInterval = 10 * time.Minute

// Examine checks the store before this member stores a snapshot. snapshots is the result of Snapshots, and
// last is the newest one that the cluster has verified. conflict and note are those of a Finding, and due
// requests a snapshot now. After an error, the caller must not store a snapshot.
func (t *Tracker) Examine(ctx context.Context, snapshots []backup.Stored, last backup.Name) (conflict, note string, due bool, err error) {
	if err := t.checkRollback(ctx, snapshots); err != nil {
		return "", "", false, err
	}

	s := t.o.Member.State()
	tree, err := t.read(ctx, s, snapshots)
	if err != nil { // a snapshot is still better than none
		return "cannot tell whether a restore would choose this cluster's backups: " + err.Error(), "", false, ctx.Err()
	}

	// If the cluster changed its destination between two rollbacks, the store may have a child of this branch,
	// but not the branch itself.
	forked := tree.find(func(b *Branch) bool { return b.Cause == Rollback && b.Parent == s.ID }) != nil
	if forked && tree.Find(s.ID) == nil {
		if err := t.Fork(ctx, s.ID); err != nil {
			return "", "", false, err
		}
		return t.Examine(ctx, snapshots, last)
	}

	b := tree.Containing(last)
	fromOtherBranch := last.Incarnation != "" && last.Incarnation != s.ID
	if b == nil || fromOtherBranch {
		b = tree.Find(s.ID)
	}
	var f Finding
	if b != nil {
		f = tree.Check(b)
	}

	if t.hasForeign(ctx) {
		f.Note = foreignNote
	}
	if t.o.Store.Own && datedAfter(last, t.o.Now()) {
		f.Note = strings.TrimSpace(f.Note + "\n" + futureNote(last))
	}

	intervalElapsed := t.aliveAt.IsZero() || time.Since(t.aliveAt) > livenessInterval
	due = f.Superseded && intervalElapsed
	if due {
		t.aliveAt = time.Now()
	}
	return f.Conflict, f.Note, due, nil
}

// read returns the part of the tree that concerns this cluster: all records, the snapshots with its
// own cluster ID and those of its ancestors, and the last segments of those other branches. It stores the cluster's
// record if that is missing or damaged.
func (t *Tracker) read(ctx context.Context, s State, snapshots []backup.Stored) (*Tree, error) {
	l := Listing{Store: t.o.Store, At: t.o.Now()}
	own := cmp.Or(s.ID, idOf(backup.Name{Cluster: t.o.Cluster}))
	var err error
	if l.Catalog, err = segment.ListNamed(ctx, l.Store, recordPrefix); err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}

	name := recordName(s.ID, s.Record)
	record := ParseRecord(s.Record)
	delete(t.records, name) // it is read each time, to notice damage
	if err := l.load(ctx, []string{own}, t.records); err != nil {
		return nil, err
	}

	if _, stored := t.records[name]; s.Record != "" && !stored {
		if err := l.Store.PutObject(ctx, name, strings.NewReader(s.Record), int64(len(s.Record))); err != nil {
			return nil, fmt.Errorf("store %s: %w", name, err)
		}
		l.Records = append(l.Records, record)
	}

	l.Snapshots = slices.Clone(snapshots)
	if err := t.addAncestors(ctx, &l, record); err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	if err := t.addEnds(ctx, &l, s.ID); err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	if err := t.addClaims(ctx, &l, own); err != nil {
		return nil, err
	}
	return New(l), nil
}

// addAncestors adds the snapshots of the branches that r came from.
func (t *Tracker) addAncestors(ctx context.Context, l *Listing, r Record) error {
	listed := []uint64{0, t.o.Cluster}
	for range l.Records { // each record leads to one ancestor at most
		if r.Parent == "" {
			break
		}

		if !slices.Contains(listed, r.Cluster) {
			more, err := segment.ListSnapshots(ctx, l.Store, r.Cluster, t.o.Now())
			if err != nil {
				return err
			}
			l.Snapshots = append(l.Snapshots, more...)
			listed = append(listed, r.Cluster)
		}

		i := slices.IndexFunc(l.Records, func(o Record) bool { return o.ID == r.Parent })
		if i < 0 {
			break
		}
		r = l.Records[i]
	}
	return nil
}

// addEnds adds the last segments of the other branches that have snapshots.
func (t *Tracker) addEnds(ctx context.Context, l *Listing, own string) (err error) {
	added := map[string]bool{own: true, "": true}
	for _, s := range slices.Backward(l.Snapshots) {
		if added[s.Incarnation] {
			continue
		}
		end, known := t.ends[s.Incarnation]
		if !known {
			if end, err = (segment.Series{Cluster: s.Cluster, ID: s.Incarnation}).Tail(ctx, l.Store, s.Index); err != nil {
				return err
			}
		}
		added[s.Incarnation] = true
		t.ends[s.Incarnation] = end
		l.Segments = append(l.Segments, end...)
	}
	return nil
}

// addClaims adds the claims on the other branches that have snapshots.
func (t *Tracker) addClaims(ctx context.Context, l *Listing, own string) error {
	for _, id := range l.parents() {
		if _, known := t.claims[id]; !known && id != own {
			scratch := Listing{Store: l.Store}
			if err := scratch.load(ctx, []string{id}, nil); err != nil {
				return err
			}
			t.claims[id] = scratch.Claims
		}
		l.Claims = append(l.Claims, t.claims[id]...)
	}
	return nil
}

const (
	foreignCheckInterval = time.Hour
	foreignTimeout       = 10 * time.Second
)

// hasForeign reports whether the store has backups with another cluster ID. Names begin with that ID,
// so it is enough to look at the first backup, and at the first one after this cluster's.
func (t *Tracker) hasForeign(ctx context.Context) bool {
	if !t.foreignAt.IsZero() && time.Since(t.foreignAt) < foreignCheckInterval {
		return t.foreign
	}

	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	t.foreign = false
	t.foreignAt = time.Now()

	ownPrefix := fmt.Sprintf("conclave-%016x-", t.o.Cluster)
	for _, after := range []string{ownPrefix + "~", ""} { // "~" sorts after all names with this cluster's prefix
		_ = t.o.Store.ListFrom(ctx, "conclave-", after, func(name string, _ int64) bool { // the result is only a note
			_, isSnapshot := backup.ParseName(name)
			_, isSegment := segment.ParseName(name)
			isBackup := isSnapshot || isSegment
			t.foreign = t.foreign || (isBackup && !strings.HasPrefix(name, ownPrefix))
			return !isBackup
		})
	}
	return t.foreign
}
