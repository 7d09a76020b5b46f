package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/autopilot"
	"github.com/conclave-kv/conclave/internal/autopilot/formation"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/internal/host/start"
)

// identify finds this host in discovery.
func (c *Candidate) identify(ctx context.Context) (err error) {
	e := &c.evidence
	if c.watcher != nil {
		err = c.awaitListing(ctx)
	} else {
		err = c.resolve(ctx)
	}
	// The peers in the directory of a removed or unfinished member may be long gone. The host record has
	// newer ones.
	e.Settings.Name = c.self.Name
	e.Settings.PeerURLs = c.self.PeerURLs
	e.Dir.Peers = nil
	e.Dir.MovedFrom = nil
	return err
}

// resolve waits for the complete list of members.
func (c *Candidate) resolve(ctx context.Context) error {
	h := c.h
	plan := c.o.Plan
	joining := c.evidence.Settings.Existing
	switch {
	case plan.Self != 0: // the caller has supplied the plan
	case c.evidence.Dir.Content == start.Joining && !joining: // the cluster had readmitted this host
		plan = h.ID.Plan()
	default:
		source, err := h.Source(joining)
		if err != nil {
			return err
		}
		if closer, ok := source.(io.Closer); ok {
			defer closer.Close() //nolint:errcheck // the plan has everything it knew
		}
		if plan, err = h.Resolve(ctx, source, c.self, joining, c.o.OnWaiting); err != nil {
			return err
		}
		if err := cmp.Or(h.CheckSchemes(plan), h.CheckPeerPort(plan)); err != nil {
			return err
		}
	}

	if joining {
		plan.Domain = config.SharedDomain(h.Config)
	}
	c.self = bootstrap.Self{Name: plan.Name, PeerURLs: plan.PeerURLs, ClientURLs: plan.ClientURLs}
	c.record.Ticket = formation.Ticket{Name: plan.Name, PeerURLs: plan.PeerURLs}
	c.evidence.Discovery = host.DiscoveryFromPlan(h.Config, plan)
	return nil
}

// awaitListing waits until discovery lists this host, and loads its ticket.
func (c *Candidate) awaitListing(ctx context.Context) error {
	for begun := time.Now(); ; {
		answer, err := c.watcher.Latest()
		if errors.Is(err, bootstrap.ErrRefused) {
			return err
		}
		if err == nil && answer.Self != bootstrap.Unknown && len(answer.ClientURLs) > 0 {
			own := answer.Peers[answer.Self]
			c.self = bootstrap.Self{Name: own.Name, PeerURLs: own.PeerURLs, ClientURLs: answer.ClientURLs}
			return c.loadTicket()
		}

		switch {
		case err == nil:
			c.report(start.Problem{Cause: start.NoDiscovery, Reason: strings.Join(answer.Missing, "; ")})
		case !errors.Is(err, autopilot.ErrLookupPending):
			c.report(start.Problem{Cause: start.NoDiscovery, Reason: err.Error()})
		}

		if limit := c.h.Config.DiscoveryTimeout; !c.h.Config.Autopilot && time.Since(begun) > limit {
			return fmt.Errorf("%w after --discovery-timeout %s: %s", bootstrap.ErrTimeout, limit, c.reason)
		}
		if !wait.For(ctx, formingPoll/4) {
			return ctx.Err()
		}
	}
}

func (c *Candidate) loadTicket() error {
	own := c.ownPlan()
	own.Members = []bootstrap.Member{{Name: own.Name, PeerURLs: own.PeerURLs}}
	if err := cmp.Or(c.h.CheckSchemes(own), c.h.CheckPeerPort(own)); err != nil {
		return err
	}

	e := &c.evidence
	old, err := formation.Load(e.Dir.FormationPath)
	if err != nil {
		return err
	}

	c.record = old.Resume(datadir.NewInstance(), c.self.Name, c.self.PeerURLs)
	if e.HadMemberID() {
		c.record, _ = c.record.Apply(formation.Decision{Action: formation.Join})
	}
	return c.record.Save(e.Dir.FormationPath)
}

// ownPlan describes this host as a founder, without the other members.
func (c *Candidate) ownPlan() bootstrap.Plan {
	token := c.h.Config.InitialClusterToken
	return bootstrap.Plan{
		Token: token, Self: bootstrap.MemberID(c.self.PeerURLs, token),
		Name: c.self.Name, PeerURLs: c.self.PeerURLs, ClientURLs: c.self.ClientURLs, Secure: config.AllSecure(c.self.PeerURLs),
	}
}

// lookUp adds the latest answer of discovery to the evidence, and returns the number of founders.
func (c *Candidate) lookUp() (size int) {
	if c.watcher == nil {
		return len(c.evidence.Discovery.Plan.Members)
	}
	listed, err := c.watcher.Latest()
	if size = int(c.h.Config.ClusterSize); size == 0 { // all listed hosts form the cluster
		size = len(listed.Peers)
		if err == nil && len(listed.Missing) > 0 {
			err = errors.New(strings.Join(listed.Missing, "; "))
		}
	}
	c.evidence.Discovery = host.DiscoveryFromLookup(c.h.Config, listed, err)
	c.evidence.Discovery.Plan = c.ownPlan()
	return size
}

// initFounder sets the identity of a founder.
func (c *Candidate) initFounder(ctx context.Context, step start.Step) (err error) {
	plan := c.evidence.Discovery.Plan
	if c.watcher != nil {
		source := new(bootstrap.Static)
		for _, t := range step.Formation.Plan {
			source.Peers = append(source.Peers, bootstrap.Peer{Name: t.Name, PeerURLs: t.PeerURLs})
		}
		if plan, err = c.h.Resolve(ctx, source, c.self, false, nil); err != nil {
			return err
		}
	}

	var ancestors []string
	if r := c.evidence.Record; r != nil {
		ancestors = r.Lineage()
		if step.Action == start.Form {
			c.h.Log.Warn().Str("file", r.Path).Str("cluster-id", hex(r.ClusterID)).Str("data-dir", c.h.Dir.Path).
				Msg("this host has been a cluster member, but its data directory is empty; it forms a new, empty cluster only together with all planned members. " +
					"To get the old data back instead, stop it, and mount its volume, or restore a backup into an empty data directory (conclave snapshot restore)")
		}
	}
	return c.h.Identify(plan, false, c.o.FirstState, ancestors)
}

// join sets the identity of the member that the peer's cluster has added, and returns the members that have run.
func (c *Candidate) join(ctx context.Context, peer start.Peer) (witnesses []uint64, err error) {
	h := c.h
	own := c.evidence.Discovery.Plan
	if c.watcher != nil && !bootstrap.SpelledAlike(own.PeerURLs, peer.ListedAs.PeerURLs) {
		own.PeerURLs = peer.ListedAs.PeerURLs // those of the flag, which the certificate must cover
	}
	plan, err := h.Locate(ctx, own, host.RunningOf(peer))
	if err != nil {
		return nil, err
	}

	if c.evidence.Dir.Content == start.Removed { // the new member gets everything from the others
		if err := h.Dir.Wipe(); err != nil {
			return nil, fmt.Errorf("--data-dir %q: %w", h.Dir.Path, err)
		}
		h.SetIdentity(datadir.Identity{})
		h.Fresh = true
	}

	for _, m := range peer.Members {
		if m.Name != "" {
			witnesses = append(witnesses, m.ID)
		}
	}

	h.Log.Info().Str("cluster-id", hex(plan.ClusterID)).Str("member-id", hex(plan.Self)).Str("members", plan.Canonical()).Msg("joining a running cluster")
	return witnesses, h.Identify(plan, true, "", peer.Ancestors)
}
