package fsm

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

var (
	// ErrFollowing: the cluster follows another one, and so keys, leases, users and roles can
	// only be changed there. The request has no effect.
	ErrFollowing = errors.New("this cluster follows another one, which takes the writes")
	// ErrNotEmpty: only a cluster without keys, leases, users and roles can begin to
	// follow another one. The user root with which a cluster begins does not count.
	ErrNotEmpty = errors.New("only an empty cluster can follow another one")
	// ErrFollowsOther: the cluster follows another cluster than the request names.
	ErrFollowsOther = errors.New("this cluster follows another one than that")
	// ErrFollowStep: a step of following does not fit the state. Another process has taken the
	// step already, or an earlier step is missing.
	ErrFollowStep = errors.New("this step of following does not go on from what is here")
	// ErrCopying: the cluster copies another one, and the copy is not complete yet.
	ErrCopying = errors.New("the copy of the cluster that this one follows is not whole yet")
	// ErrFollowEnded: the cluster has replaced the one that it followed.
	ErrFollowEnded = errors.New("this cluster has taken the place of the one that it followed")
)

// Following describes the cluster that this one copies, and how far the copy is.
type Following struct {
	Source uint64 // its id
	Name   string // its endpoints, for messages
	Phase  conclavepb.FollowPhase
	Copy   uint64 // number of the copy in progress, or of the last one
	Newest int64  // newest known revision of the source; not in the state file

	// Incarnation is the source's incarnation ID. It is empty if the source had none when
	// following began, or if this cluster had none.
	Incarnation string

	// authRevision is the source's, as of the last copy of its users. This cluster's own can be higher, because
	// adding root has raised it.
	authRevision uint64

	main      int64 // the last record of the copy in progress
	sub       uint32
	nextPhase conclavepb.FollowPhase // the phase after the copy
}

// Copying reports whether a copy is incomplete. The state then mixes revisions, and no client may
// read it. f may be nil.
func (f *Following) Copying() bool {
	return f != nil && f.Phase == conclavepb.FollowPhase_FOLLOW_PHASE_COPYING
}

// Ended reports whether this cluster follows no other one, because it never did or has
// stopped. f may be nil.
func (f *Following) Ended() bool {
	return f == nil || f.Phase == conclavepb.FollowPhase_FOLLOW_PHASE_ENDED
}

// SamePhase reports whether both are nil, or both are in the same phase.
func (f *Following) SamePhase(o *Following) bool {
	return f == o || (f != nil && o != nil && f.Phase == o.Phase)
}

// SameCopy reports whether both are nil, or both have the same copy as their newest.
func (f *Following) SameCopy(o *Following) bool {
	return f == o || (f != nil && o != nil && f.Copy == o.Copy)
}

// State returns the form for the state file, nil for nil.
func (f *Following) State() *conclavepb.FollowState {
	if f == nil {
		return nil
	}
	return &conclavepb.FollowState{
		Source: f.Source, Name: f.Name, Incarnation: f.Incarnation, AuthRevision: f.authRevision,
		Phase: f.Phase, Copy: f.Copy, Main: f.main, Sub: f.sub, Then: f.nextPhase,
	}
}

// checkFollowing refuses changes of keys, leases, users and roles while this cluster follows
// another one. Such changes come from the other cluster.
func (m *Machine) checkFollowing(kind Kind) error {
	if kinds[kind].followed && !m.following.Ended() {
		return ErrFollowing
	}
	return nil
}

// applyFollow applies one step of following another cluster.
func (m *Machine) applyFollow(index uint64, body []byte) Result {
	var r conclavepb.FollowStep
	m.decode(index, body, &r)
	m.changed.otherBytes += len(body)

	if begin := r.GetBegin(); begin != nil {
		return Result{Err: m.followBegin(r.GetSource(), begin)}
	}
	switch {
	case m.following == nil:
		return Result{Err: ErrFollowStep}
	case m.following.Source != r.GetSource():
		return Result{Err: ErrFollowsOther}
	case m.following.Ended() && r.GetEnd() != nil:
		return Result{}
	case m.following.Ended():
		return Result{Err: ErrFollowEnded}
	}

	next := *m.following
	m.beginBatch()
	var err error
	switch s := r.GetStep().(type) {
	case *conclavepb.FollowStep_Copy:
		err = m.followCopy(&next, s.Copy)
	case *conclavepb.FollowStep_Feed:
		err = m.followFeed(&next, s.Feed)
	case *conclavepb.FollowStep_Copied:
		err = m.followCopied(&next, s.Copied)
	case *conclavepb.FollowStep_Users:
		err = m.followUsers(&next, s.Users)
	case *conclavepb.FollowStep_Switch:
		err = next.transition(conclavepb.FollowPhase_FOLLOW_PHASE_LEVEL, conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING, s.Switch.GetBack())
	case *conclavepb.FollowStep_End:
		if next.Phase != conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING || m.batch.Rev() != s.End.GetRevision() {
			err = ErrFollowStep
		}
		next.Phase = conclavepb.FollowPhase_FOLLOW_PHASE_ENDED
	default:
		m.fatal(index, fmt.Errorf("%w: a step of following that this version does not know", errMalformed))
	}
	if err != nil {
		return Result{Err: err}
	}

	m.setFollowing(next)
	return Result{}
}

// setFollowing stores the result of a step. If the step changed only Newest, the state file does
// not need it.
func (m *Machine) setFollowing(next Following) {
	before := m.following
	m.following = &next
	if before != nil {
		onlyNewestChanged := *before
		onlyNewestChanged.Newest = next.Newest
		if onlyNewestChanged == next {
			return
		}
	}
	m.changed.following = m.following
	m.stateReplaced = m.stateReplaced || next.Copying()
}

// followBegin makes an empty cluster follow another one.
func (m *Machine) followBegin(source uint64, r *conclavepb.FollowBegin) error {
	incarnation := ""
	if !m.rules().noIncarnations {
		incarnation = r.GetIncarnation()
	}

	if f := m.following; f != nil {
		otherIncarnation := f.Incarnation != "" && f.Incarnation != incarnation
		switch {
		case f.Source != source || otherIncarnation:
			return ErrFollowsOther
		case f.Ended():
			return ErrFollowEnded
		}
		return nil
	}

	m.beginBatch()
	if m.batch.Rev() > 1 || m.batch.LeaseCount() > 0 || m.hasOwnUsers() {
		return ErrNotEmpty
	}
	m.setFollowing(Following{
		Source: source, Incarnation: incarnation, Name: r.GetName(),
		Phase: conclavepb.FollowPhase_FOLLOW_PHASE_COPYING, main: m.batch.Rev(), sub: kv.WholeRevision, nextPhase: conclavepb.FollowPhase_FOLLOW_PHASE_LEVEL,
	})
	return nil
}

// hasOwnUsers reports whether the cluster has users or roles other than the root that a new cluster begins with.
func (m *Machine) hasOwnUsers() bool {
	users := m.auth.Current()
	isOwn := func(name string) bool { return !canSetUp(name, m.rules(), users, m.ledger.Current()) }
	return len(users.Roles()) > 0 || slices.ContainsFunc(users.Users(), isOwn)
}

// followCopy begins a copy. It replaces one that another process has begun.
func (m *Machine) followCopy(f *Following, r *conclavepb.FollowCopy) error {
	switch {
	case r.GetNumber() < f.Copy, r.GetNumber() == f.Copy && !f.Copying():
		return ErrFollowStep
	case !f.Copying():
		f.main = m.batch.Rev()
		f.sub = kv.WholeRevision
		f.nextPhase = f.Phase
	}
	f.Phase = conclavepb.FollowPhase_FOLLOW_PHASE_COPYING
	f.Copy = r.GetNumber()
	return nil
}

// followFeed adds records and leases of the source. It skips records that are here already.
func (m *Machine) followFeed(f *Following, r *conclavepb.FollowFeed) error {
	main, sub := f.main, f.sub
	if r.GetCopy() == 0 { // the step is not a part of a copy
		if f.Copying() || r.GetAfter() > m.batch.Rev() {
			return ErrFollowStep
		}
		main, sub = m.batch.Rev(), kv.WholeRevision
	} else if !f.Copying() || r.GetCopy() != f.Copy {
		return ErrFollowStep
	}

	records := make([]kv.Record, 0, len(r.GetRecords()))
	for _, e := range r.GetRecords() {
		if e.GetMain() > main || (e.GetMain() == main && e.GetSub() > sub) {
			records = append(records, kv.Record{Main: e.GetMain(), Sub: e.GetSub(), Deleted: e.GetDeleted(), Value: e.GetValue()})
		}
	}
	if err := kv.CheckImport(records, main, sub); err != nil {
		return err
	}
	if m.alarms.noSpace && slices.ContainsFunc(records, func(r kv.Record) bool { return !r.Deleted }) {
		return ErrNoSpace
	}

	for _, l := range r.GetGranted() {
		m.batch.ImportLease(l.GetId(), l.GetTtl())
	}
	m.batch.Import(records)
	for _, id := range r.GetGone() {
		m.batch.ForgetLease(id)
	}

	if n := len(records); n > 0 && f.Copying() {
		f.main, f.sub = records[n-1].Main, records[n-1].Sub
	}
	if compactRev := r.GetCompact(); compactRev > 0 && !f.Copying() {
		if _, err := m.batch.Compact(&pb.CompactionRequest{Revision: compactRev}, kv.None); err != nil && !errors.Is(err, kv.ErrCompacted) {
			return err
		}
	}
	f.Newest = max(f.Newest, r.GetNewest())
	return nil
}

// followUsers replaces the users and roles. It invalidates the certificates of removed users, as deleteUser does.
// Root's stay valid, because the replicator connects with one, and the source may have no such user.
func (m *Machine) followUsers(f *Following, r *conclavepb.FollowUsers) error {
	before := m.auth.Current().Users()
	if err := m.auth.Import(r); err != nil {
		return err
	}

	rules := m.rules()
	if !rules.noRootSetUp {
		f.authRevision = max(r.GetRevision(), 1) // a source that never had users stores none, and reports 1
	}
	if rules.followedDeletionKeepsCertificates {
		return nil
	}

	m.ledger.SetLevel(m.level)
	for _, name := range before {
		keepsCertificates := name == auth.Root && !rules.noRootSetUp
		if m.auth.Current().User(name) == nil && !keepsCertificates {
			m.ledger.DeleteUser(name)
		}
	}
	return nil
}

// followCopied ends a copy. The state is that of one revision again, and clients may read it.
func (m *Machine) followCopied(f *Following, r *conclavepb.FollowCopied) error {
	switch {
	case r.GetCopy() != f.Copy:
		return ErrFollowStep
	case !f.Copying():
		return nil
	}
	m.batch.ImportCompaction(r.GetCompact())
	f.Phase, f.main, f.sub, f.nextPhase = f.nextPhase, 0, 0, 0
	return nil
}

// transition changes the phase from one to another, or back.
func (f *Following) transition(from, to conclavepb.FollowPhase, back bool) error {
	if back {
		from, to = to, from
	}
	if f.Phase != from && f.Phase != to {
		return ErrFollowStep
	}
	f.Phase = to
	return nil
}

// bucketFollowing exists from the first step on, and holds one record.
var (
	bucketFollowing = []byte("conclave_following")
	keyFollowing    = []byte("state")
)

func (f *Following) write(tx *bbolt.Tx) error {
	if _, err := digest.Create(tx, bucketFollowing); err != nil {
		return err
	}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(f.State())
	if err != nil {
		return err
	}
	return digest.Put(tx, bucketFollowing, keyFollowing, value)
}

// loadFollowing reads what write wrote. It returns nil if this cluster never followed another one.
func loadFollowing(tx *bbolt.Tx) (*Following, error) {
	bucket := tx.Bucket(bucketFollowing)
	if bucket == nil {
		return nil, nil
	}
	var s conclavepb.FollowState
	if err := proto.Unmarshal(bucket.Get(keyFollowing), &s); err != nil {
		return nil, boltfile.Damagef("cannot decode the replication state")
	}
	return &Following{
		Source: s.GetSource(), Incarnation: s.GetIncarnation(), Name: s.GetName(), authRevision: s.GetAuthRevision(),
		Phase: s.GetPhase(), Copy: s.GetCopy(), main: s.GetMain(), sub: s.GetSub(), nextPhase: s.GetThen(),
	}, nil
}
