package join

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// findSelf waits until discovery lists this host, and takes its name and URLs from there.
func (c *Candidate) findSelf(ctx context.Context) (err error) {
	if c.needsConsent() {
		err = c.prepareConsent(ctx)
	} else {
		err = c.resolveFixedList(ctx)
	}
	if err != nil {
		return err
	}

	e := &c.evidence
	e.Settings.Name = c.self.Name
	e.Settings.PeerURLs = c.self.PeerURLs

	// The peers in the directory of a removed or unfinished member may be long gone. The host record has
	// newer ones.
	e.Dir.Peers = nil
	e.Dir.MovedFrom = nil
	return nil
}

// resolveFixedList adds the complete list of members to the evidence, and takes this host's entry from it.
func (c *Candidate) resolveFixedList(ctx context.Context) error {
	plan, err := c.fixedPlan(ctx)
	if err != nil {
		return err
	}
	if c.evidence.Settings.Existing {
		plan.Domain = config.SharedDomain(c.h.Config)
	}

	c.self = bootstrap.Self{Name: plan.Name, PeerURLs: plan.PeerURLs, ClientURLs: plan.ClientURLs}
	c.record.Ticket = formation.Ticket{Name: plan.Name, PeerURLs: plan.PeerURLs}
	c.evidence.Discovery = host.DiscoveryFromPlan(c.h.Config, plan)
	return c.h.ListenAsRegistered(c.self)
}

// fixedPlan returns the complete list of members. It waits for discovery, unless an earlier attempt has left the list.
func (c *Candidate) fixedPlan(ctx context.Context) (bootstrap.Plan, error) {
	joining := c.evidence.Settings.Existing
	if c.o.Plan.Self != 0 { // the caller has supplied the plan
		return c.o.Plan, nil
	}
	if c.evidence.Dir.Content == start.Joining && !joining { // the cluster had readmitted this host
		return c.h.ID.Plan(), nil
	}

	source, err := c.h.Source(joining)
	if err != nil {
		return bootstrap.Plan{}, err
	}
	if closer, ok := source.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // the plan has everything it knew
	}

	plan, err := c.h.Resolve(ctx, c.h.Guard(source, c.h.SaveTicket), c.h.Registering(&c.self), joining, c.o.OnWaiting)
	if err != nil {
		return bootstrap.Plan{}, err
	}
	return plan, c.checkURLs(ctx, plan)
}

// checkURLs refuses a plan whose URLs do not fit the TLS settings or the ports.
func (c *Candidate) checkURLs(ctx context.Context, plan bootstrap.Plan) error {
	if err := c.h.CheckSchemes(plan); err != nil {
		return err
	}
	return c.h.CheckPorts(ctx, plan)
}

// prepareConsent waits until discovery lists this host, and gives it a ticket for that name and those URLs.
func (c *Candidate) prepareConsent(ctx context.Context) error {
	if err := c.awaitListing(ctx); err != nil {
		return err
	}
	return c.resumeTicket(ctx)
}

// awaitListing waits until the watcher lists this host, and takes its entry.
func (c *Candidate) awaitListing(ctx context.Context) error {
	begun := time.Now()
	for {
		answer, err := c.watcher.Latest()
		if errors.Is(err, bootstrap.ErrRefused) {
			return err
		}
		if err == nil && answer.Self != bootstrap.Unknown && len(answer.ClientURLs) > 0 {
			own := answer.Peers[answer.Self]
			c.self = bootstrap.Self{Name: own.Name, PeerURLs: own.PeerURLs, ClientURLs: answer.ClientURLs}
			return nil
		}

		switch {
		case err == nil:
			c.report(start.Problem{Cause: start.NoDiscovery, Reason: strings.Join(answer.Missing, "; ")})
		case !errors.Is(err, bootstrap.ErrLookupPending):
			c.report(start.Problem{Cause: start.NoDiscovery, Reason: err.Error()})
		}

		if limit := c.h.Config.DiscoveryTimeout; !c.h.Config.Autopilot && time.Since(begun) > limit {
			return fmt.Errorf("%w after --discovery-timeout %s: %s", bootstrap.ErrTimeout, limit, c.reason)
		}
		select {
		case <-c.watcher.Updated():
		case <-time.After(listingPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// resumeTicket continues the record of formation in the data directory, or begins one, and saves it.
func (c *Candidate) resumeTicket(ctx context.Context) error {
	own := c.ownPlan()
	own.Members = []bootstrap.Member{{Name: own.Name, PeerURLs: own.PeerURLs}}
	if err := c.checkURLs(ctx, own); err != nil {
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
		Token:      token,
		Self:       bootstrap.MemberID(c.self.PeerURLs, token),
		Name:       c.self.Name,
		PeerURLs:   c.self.PeerURLs,
		ClientURLs: c.self.ClientURLs,
		Secure:     config.AllSecure(c.self.PeerURLs),
	}
}

// lookUp adds the latest answer of discovery to the evidence, and returns the number of founders.
func (c *Candidate) lookUp() (size int) {
	if !c.needsConsent() { // the evidence has the fixed list already
		return len(c.evidence.Discovery.Plan.Members)
	}

	listed, err := c.watcher.Latest()
	size = int(c.h.Config.ClusterSize)
	if size == 0 { // all listed hosts form the cluster
		size = len(listed.Peers)
		if err == nil && len(listed.Missing) > 0 {
			err = errors.New(strings.Join(listed.Missing, "; "))
		}
	}

	c.evidence.Discovery = host.DiscoveryFromLookup(c.h.Config, listed, err)
	c.evidence.Discovery.Plan = c.ownPlan()
	return size
}
