package join

import (
	"context"
	"fmt"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// initFounder sets the identity of a founder.
func (c *Candidate) initFounder(ctx context.Context, step start.Step) error {
	plan, err := c.foundingPlan(ctx, step)
	if err != nil {
		return err
	}

	var ancestors []string
	if r := c.evidence.Record; r != nil {
		ancestors = r.Lineage()
	}
	return c.h.Identify(ctx, plan, false, c.o.FirstState, ancestors)
}

// foundingPlan returns the new cluster: the fixed list of members, or the founders that have consented.
func (c *Candidate) foundingPlan(ctx context.Context, step start.Step) (bootstrap.Plan, error) {
	if !c.needsConsent() {
		return c.evidence.Discovery.Plan, nil
	}

	founders := new(bootstrap.Static)
	for _, t := range step.Formation.Plan {
		founders.Peers = append(founders.Peers, bootstrap.Peer{Name: t.Name, PeerURLs: t.PeerURLs})
	}
	return c.h.Resolve(ctx, founders, c.self, false, nil)
}

// join sets the identity of the member that the peer's cluster has added, and returns the members that have run.
//
// If the data directory has a removed member, join deletes that member's database, log and identity. It does so only
// after it has found this host in the peer's list of members.
func (c *Candidate) join(ctx context.Context, peer start.Peer) (witnesses []uint64, err error) {
	own := c.evidence.Discovery.Plan
	if c.needsConsent() && !bootstrap.SpelledAlike(own.PeerURLs, peer.ListedAs.PeerURLs) {
		own.PeerURLs = peer.ListedAs.PeerURLs // those of the flag, which the certificate must cover
	}
	plan, err := c.h.Locate(ctx, own, host.RunningOf(peer))
	if err != nil {
		return nil, err
	}

	if c.evidence.Dir.Content == start.Removed {
		if err := c.wipeRemovedMember(); err != nil {
			return nil, err
		}
	}

	for _, m := range peer.Members {
		if m.Name != "" { // a member without a name has never started
			witnesses = append(witnesses, m.ID)
		}
	}

	c.h.Log.Info().Str("cluster-id", hex(plan.ClusterID)).Func(logging.Member("member-id", plan.Self)).Str("members", plan.Canonical()).
		Msg("joining a running cluster")
	return witnesses, c.h.Identify(ctx, plan, true, "", peer.Ancestors)
}

// wipeRemovedMember deletes the files of a removed member, and keeps no copy. The new member gets everything
// from the others.
func (c *Candidate) wipeRemovedMember() error {
	if err := c.h.Dir.Wipe(); err != nil {
		return fmt.Errorf("--data-dir %q: %w", c.h.Dir.Path, err)
	}
	c.h.SetIdentity(datadir.Identity{})
	c.h.Fresh = true
	return nil
}
