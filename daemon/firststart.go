package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore"
)

// registerFirstStart waits until enough members have recorded which data directory this member starts with,
// so that two directories can never run under one member ID. It writes nothing to the disk until they are
// known to have the same plan, that is, the same initial cluster. Later starts skip the agreement.
//
// A majority is usually enough. But no running planned member may reject this one, and a host that has been
// a member before needs all of them (start.Step.All).
func (g *peerGate) registerFirstStart(ctx context.Context) error {
	defer g.discardIfOlder(ctx)
	if err := g.checkFirstLogin(); err != nil {
		return err
	}

	// Every planned member is told of this start, but not every one counts toward the majority.
	announcement := g.newFirstStart(ctx)
	agreement := g.withDecidingMembers(announcement)

	// While a restored member waits, it reports the planned members to hosts that may have no database.
	g.founding.Store(g.host.Restored() && !g.host.ID.Joining)
	defer g.founding.Store(false)

	// A database proves an earlier agreement, unless a restore has created it.
	hasAgreedState := !g.host.Fresh && g.host.Dir.CheckState() == nil && !g.host.Restored()
	if g.host.ID.Started || hasAgreedState {
		g.claims.Serve(g.mesh) // other members may still need this one to record their first start
	} else if err := agreement.Agree(ctx); err != nil {
		return fmt.Errorf("start of member %s (%s): %w", g.host.ID.Name, hex(g.host.ID.MemberID), g.explainRefusal(err))
	}

	if err := g.host.Dir.EndPermission(); err != nil {
		g.log.Warn().Err(err).Msg(`cannot delete the permission of "conclave reset --forget-cluster"; delete that file`)
	}

	g.recorded.Store(true)
	g.wg.Go(func() { announcement.TellAll(g.ctx) })
	return g.awaitMatchingPeers(ctx)
}

// newFirstStart describes this member's first start among all planned members.
func (g *peerGate) newFirstStart(ctx context.Context) raftstore.FirstStart {
	var planned []uint64
	for _, m := range g.host.ID.Members {
		planned = append(planned, m.ID)
	}

	// If an earlier cluster may still exist, a mere majority could form a second one beside it.
	emptyHostNeedsAll := g.step.NeedsAll && g.host.Fresh

	return raftstore.FirstStart{
		Mesh:       g.mesh,
		Claims:     g.claims,
		Self:       g.host.ID.MemberID,
		Members:    planned,
		Instance:   g.host.ID.Instance,
		Joining:    g.host.ID.Added(),
		All:        emptyHostNeedsAll || g.restorer.restoredByAll(),
		Prepare:    func() error { return g.prepareDirectory(ctx) },
		Undo:       func() { g.host.Dir.Discard() },
		ClaimsPath: g.host.Dir.ClaimsPath(),
		Hopeless: func(err error) bool {
			return errors.Is(err, certificate.ErrForeign) || errors.Is(err, certificate.ErrOtherMember)
		},
		Waiting: g.status.setMissing,
		Log:     g.log,
	}
}

// withDecidingMembers returns a copy of s that has only this member and those whose agreement counts.
func (g *peerGate) withDecidingMembers(s raftstore.FirstStart) raftstore.FirstStart {
	self := g.host.ID.MemberID
	isLearner := func(id uint64) bool { return slices.Contains(g.host.ID.Learners, id) }

	if g.host.ID.Added() {
		// The cluster is already running, and the witnesses are its members that record the start.
		s.Members = append(slices.Clone(g.step.Witnesses), self)
	} else {
		// Learners have no vote, and may never start.
		s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(id uint64) bool {
			return id != self && isLearner(id)
		})
	}

	if isLearner(self) {
		s.Joining = true // the voters can form the cluster without this member
	}
	return s
}

// prepareDirectory makes the first write to the data directory. The wait for the other members may have
// been long, so it first checks that the decision to start still holds.
func (g *peerGate) prepareDirectory(ctx context.Context) error {
	if err := g.awaitMatchingPeers(ctx); err != nil {
		return err
	}
	if g.step.Action == start.Form {
		if err := g.candidate.Confirm(ctx); err != nil {
			return err
		}
	}

	return g.host.Dir.Save(g.host.ID)
}
