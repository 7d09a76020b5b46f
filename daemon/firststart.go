package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/host/start"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore"
)

// agreeFirstStart waits until a majority of the planned members has the same plan, and writes nothing to the
// disk before that. A majority is not always enough: no running planned member may reject this one, and a host
// that has been a member before needs all of them (start.Step.All).
func (g *gate) agreeFirstStart(ctx context.Context) error {
	defer g.discardIfOlder(ctx)
	if err := g.checkFirstLogin(); err != nil {
		return err
	}
	agreement := raftstore.FirstStart{
		Mesh:       g.mesh,
		Claims:     g.claims,
		Self:       g.host.ID.MemberID,
		Instance:   g.host.ID.Instance,
		Joining:    g.host.ID.Added(),
		All:        (g.step.All && g.host.Fresh) || g.restorer.restoredByAll(),
		Prepare:    func() error { return g.prepareDirectory(ctx) },
		Undo:       func() { g.host.Dir.Discard() },
		ClaimsPath: g.host.Dir.ClaimsPath(),
		Hopeless: func(err error) bool {
			return errors.Is(err, certificate.ErrForeign) || errors.Is(err, certificate.ErrOtherMember)
		},
		Waiting: g.status.setMissing,
		Log:     g.log,
	}
	all := agreement
	for _, m := range g.host.ID.Members {
		all.Members = append(all.Members, m.ID)
	}
	agreement.Members = slices.DeleteFunc(slices.Clone(all.Members), func(id uint64) bool {
		return id != g.host.ID.MemberID && slices.Contains(g.host.ID.Learners, id)
	})
	if slices.Contains(g.host.ID.Learners, g.host.ID.MemberID) { // the others can start without this member
		agreement.Joining = true
	}
	if g.host.ID.Added() {
		agreement.Members = append(slices.Clone(g.step.Witnesses), g.host.ID.MemberID)
	}
	g.founding.Store(g.host.Restored() && !g.host.ID.Joining)
	defer g.founding.Store(false)
	// A database proves an earlier agreement, unless a restore has created it.
	hasAgreedState := !g.host.Fresh && g.host.Dir.CheckState() == nil && !g.host.Restored()
	if g.host.ID.Started || hasAgreedState {
		g.claims.Serve(g.mesh)
	} else if err := agreement.Agree(ctx); err != nil {
		return fmt.Errorf("start of member %s (%s): %w", g.host.ID.Name, hex(g.host.ID.MemberID), g.explainRefusal(err))
	}
	g.work.Go(func() { all.TellAll(g.ctx) })
	return g.awaitMatchingPeers(ctx)
}

// prepareDirectory makes the first write to the data directory, unless the evidence has changed while
// the host waited for the other founders.
func (g *gate) prepareDirectory(ctx context.Context) error {
	if err := g.awaitMatchingPeers(ctx); err != nil {
		return err
	}
	if g.step.Action == start.Found {
		if err := g.candidate.Confirm(ctx); err != nil {
			return err
		}
	}
	return g.host.Dir.Save(g.host.ID)
}
