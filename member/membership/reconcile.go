package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Reconciler carries out the decisions of autopilot.Decide while this member leads.
type Reconciler struct {
	m       *Manager
	policy  autopilot.Policy
	history autopilot.History
	// caughtUpIndex is the commit index at the last step. A member that has it counts as caught up.
	caughtUpIndex uint64
	// placements are the last answers of the members. They hold while the connection lasts.
	placements map[uint64]placement
}

// activity describes a Reconciler for reports.
type activity struct {
	waiting, last string
	lastAt        time.Time
}

// NewReconciler returns a Reconciler for the Manager's settings.
func (m *Manager) NewReconciler() *Reconciler {
	c := m.cfg
	return &Reconciler{m: m, policy: autopilot.NewPolicy(c.Autopilot != nil, c.ReplaceDeadAfter, m.electionTimeout(), c.MaxLearners)}
}

func (m *Manager) electionTimeout() time.Duration { return cmp.Or(m.cfg.ElectionTimeout, time.Second) }

// Reconcile implements --autopilot, --replace-dead-after and --leader-priority. It runs until ctx ends.
func (m *Manager) Reconcile(ctx context.Context) {
	r := m.NewReconciler()
	r.Step(ctx, time.Now()) // at once, so that a new cluster does not serve for a tick without its target size
	for range wait.Every(ctx, r.policy.Tick) {
		r.Step(ctx, time.Now())
	}
}

// Step observes the cluster once, and makes at most one change.
func (r *Reconciler) Step(ctx context.Context, now time.Time) {
	m := r.m
	lead, _ := m.node.Leadership()
	r.history.ObserveLeader(now, lead.Term, lead.Leader)
	hosts := m.standbys(now)
	if lead.Leader != m.cfg.ID {
		r.caughtUpIndex = 0
		m.activity.Store(new(activity))
		return
	}

	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	index, _ := m.node.Membership()
	view, err := m.awaitIndex(ctx, index)
	if err != nil {
		return
	}

	c := r.observe(ctx, view.Members, hosts)
	if c.Size, err = r.size(ctx, view, index, c.VoterCount()); err != nil {
		r.setWaiting(err.Error())
		return
	}
	c.Provisional = view.Members.Size() == 0
	if m.listsOwnMembers() {
		m.listOwnMembers(&c)
	} else {
		r.discover(&c, view.Members)
	}
	r.history.Update(now, r.policy, index, &c)

	a := autopilot.Decide(r.policy, c)
	if a.Kind == autopilot.Wait {
		r.setWaiting(a.Reason)
		return
	}

	err = r.act(ctx, index, &a)
	r.history.Record(now, a, err == nil)
	switch {
	case err == nil:
		r.report(now, a)
	case !isRetryable(err) && !m.stopped():
		r.setWaiting(fmt.Sprintf("%s of %s failed: %v", a.Kind, a.Name(), err))
	}
}

// size returns the target number of voters. The first leader with autopilot replicates it. It never
// starts below the present number, so that an outdated --cluster-size removes nobody.
func (r *Reconciler) size(ctx context.Context, view *fsm.View, index uint64, seats int) (int, error) {
	o := r.m.cfg.Autopilot
	switch {
	case o == nil && r.policy.DeadAfter > 0 && voterJustRemoved(view.Members, index):
		return seats + 1, nil
	case o == nil:
		return seats, nil
	case view.Members.Size() > 0:
		return view.Members.Size(), nil
	}

	if err := r.m.cfg.ProposeSize(ctx, &conclavepb.ClusterSize{Size: uint32(max(o.Seed, seats)), Seed: true}); err != nil {
		return 0, fmt.Errorf("cannot replicate the target size: %w", err)
	}
	return r.m.host.View().Members.Size(), nil
}

// voterJustRemoved reports whether the last change of the membership removed a voter.
func voterJustRemoved(members *fsm.Members, at uint64) bool {
	last, found := members.LastRemoved(func(fsm.Former) bool { return true })
	startedVoter := !last.Learner && last.Name != ""
	return found && last.At == at && startedVoter
}

// act makes a change to the membership at index. It sets the ID of an added member in a.
func (r *Reconciler) act(ctx context.Context, index uint64, a *autopilot.Action) (err error) {
	m := r.m
	c := raftstore.Change{ID: a.Member.ID}
	switch a.Kind {
	case autopilot.Add:
		if !isValid(a.Host) { // observing the cluster takes time
			return errors.New("its credentials are no longer valid")
		}
		a.Member.ID = cmp.Or(a.Host.ID, m.newID(a.Host.PeerURLs))
		c = raftstore.Change{Op: raftstore.OpAddLearner, ID: a.Member.ID, PeerURLs: a.Host.PeerURLs}
	case autopilot.Promote:
		c.Op = raftstore.OpPromote
	case autopilot.Remove:
		c.Op = raftstore.OpRemove
		c.Absent = !a.Member.Connected
		c.Automatic = true
	case autopilot.Transfer:
		return m.MoveLeader(ctx, a.Member.ID)
	default:
		return errors.New("unknown action")
	}

	_, err = m.makeChange(ctx, index, c)
	return err
}

// pastTense names the actions in reports.
var pastTense = map[autopilot.Kind]string{
	autopilot.Add: "added", autopilot.Promote: "promoted", autopilot.Remove: "removed", autopilot.Transfer: "transferred leadership to",
}

func (r *Reconciler) report(now time.Time, a autopilot.Action) {
	description := pastTense[a.Kind] + " " + a.Name()
	r.m.activity.Store(&activity{last: description, lastAt: now})
	r.m.cfg.Log.Warn().Str("action", string(a.Kind)).Func(logging.Member("changed-member-id", a.Member.ID)).Str("reason", a.Reason).
		Msg("automatically " + description)
	if r.m.cfg.Acted != nil {
		r.m.cfg.Acted(a)
	}
}

// setWaiting publishes what the leader waits for, and logs it when it changes.
func (r *Reconciler) setWaiting(reason string) {
	next := *r.m.activity.Load()
	if next.waiting == reason {
		return
	}
	next.waiting = reason
	r.m.activity.Store(&next)
	if reason != "" && reason != autopilot.Pausing {
		r.m.cfg.Log.Info().Str("reason", reason).Msg("no automatic membership change yet")
	}
}

// AutopilotReport describes this member's autopilot. It is nil without Config.Autopilot.
func (m *Manager) AutopilotReport() *conclavepb.AutopilotReport {
	if m.cfg.Autopilot == nil {
		return nil
	}
	a := m.activity.Load()
	r := &conclavepb.AutopilotReport{Size: uint32(m.host.View().Members.Size()), Waiting: a.waiting, LastAction: a.last, OwnMembers: m.listsOwnMembers()}
	if a.last != "" {
		r.LastActionSeconds = time.Since(a.lastAt).Seconds()
	}
	for _, h := range m.standbys(time.Now()) {
		if m.Refusal(h) == "" {
			r.Standbys = append(r.Standbys, h.Name)
		}
	}
	return r
}
