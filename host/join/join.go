package join

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// The pause between two rounds of requests doubles from minPoll to formingPoll or joiningPoll. Most waits are
	// for a step of another host that starts at the same time, and end within milliseconds.
	minPoll     = 2 * time.Millisecond
	formingPoll = 200 * time.Millisecond
	joiningPoll = 500 * time.Millisecond
	// listingPoll is the longest pause between two reads of the watcher, until it lists this host.
	listingPoll = 50 * time.Millisecond
)

// Options configure a Candidate.
type Options struct {
	Host *host.Host
	// Refusal and RefusedID describe the previous attempt, as in start.Evidence. It tried to form Plan.
	Refusal   error
	RefusedID uint64
	Plan      bootstrap.Plan
	// FirstState is the digest of --first-state, or empty.
	FirstState string
	// Listen opens the peer port.
	Listen func(context.Context, config.URLs) ([]net.Listener, error)
	// OnWaiting is called with the reason why the host is waiting.
	OnWaiting func(string)
	// OnStandby is called whenever the leader confirms that the host waits as a standby.
	OnStandby func()
}

// A Candidate is a host without a member.
type Candidate struct {
	o                Options
	h                *host.Host
	evidence         start.Evidence
	self             bootstrap.Self
	watcher          *peerlist.Watcher // set by withDiscoveryWatch if needsConsent
	record           formation.Record
	size             int // the number of founders
	last             start.Step
	unreachableSince map[string]time.Time // since when each address has been silent
	reason           string               // as last logged
	warnedOfFlag     bool                 // by warnIfFlagUnused
	backupsListed    time.Time            // by gatherTraces
	objection        string               // of the last round
	// founding: Run has set the identity of a founder. stopWatching ends WatchPlan.
	founding     bool
	stopWatching func()

	listening   bool              // the peer port has been opened
	announced   *formation.Status // the last one that was sent with host.Request.Changed
	announcing  bool              // the requests of this round have host.Request.Changed
	peerChanged chan struct{}     // signaled by a request with host.Request.Changed

	answer      atomic.Pointer[start.Answer]
	credentials atomic.Pointer[credentials]
}

// Outcome says how the host starts.
type Outcome struct {
	start.Step
	// Witnesses are the members that record the start of a host that joins.
	Witnesses []uint64
}

// New returns a Candidate for a host whose data directory is locked and loaded.
func New(o Options) *Candidate {
	c := &Candidate{o: o, h: o.Host, evidence: o.Host.Evidence(), self: o.Host.Self(), stopWatching: func() {}}
	c.peerChanged = make(chan struct{}, 1)
	c.evidence.RefusedID = o.RefusedID
	if o.Refusal != nil {
		c.evidence.Refusal = o.Refusal.Error()
	}
	return c
}

// needsConsent reports which of two modes the candidate is in. If true, as with --cluster-size or --autopilot, the
// list of hosts may change: the candidate watches discovery, holds a ticket, and forms a cluster only with the consent
// of all founders. Otherwise the list of members is fixed, and the candidate resolves it once.
func (c *Candidate) needsConsent() bool { return c.evidence.Settings.NeedsConsent }

// Run returns when the host can form, restore or join a cluster. It has then set the host's identity.
//
// If the data directory has a removed member, Run deletes its certificates at once, and its database and log
// when the cluster has added this host again.
func (c *Candidate) Run(ctx context.Context) (out Outcome, err error) {
	if c.evidence.Dir.Content == start.Removed {
		if err := c.dropCertificates(); err != nil {
			return out, err
		}
	}

	joined, err := pki.Joined(c.h.Dir.Path)
	if err != nil {
		return out, err
	}
	c.evidence.Settings.JoinToken = c.evidence.Settings.JoinToken || joined != nil
	if c.evidence.UsesToken() {
		return c.joinByToken(ctx, joined)
	}

	err = c.withDiscoveryWatch(ctx, func() error {
		if err := c.findSelf(ctx); err != nil {
			return err
		}
		out.Step, err = c.await(ctx, true)
		return err
	})
	if err != nil {
		return out, err
	}

	if out.Action == start.Join {
		out.Witnesses, err = c.join(ctx, out.Cluster[0])
		return out, err
	}
	c.founding = true
	return out, c.initFounder(ctx, out.Step)
}

// withDiscoveryWatch runs f, and repeats the lookups of discovery meanwhile.
func (c *Candidate) withDiscoveryWatch(ctx context.Context, f func() error) (err error) {
	if c.needsConsent() && c.watcher == nil {
		if c.watcher, err = c.h.Watcher(c.self); err != nil {
			return err
		}
	}

	var lookups sync.WaitGroup
	defer lookups.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.needsConsent() {
		lookups.Go(func() { c.watcher.Run(ctx) })
	}
	defer c.closeClient()
	return f()
}

// dropCertificates deletes the certificates of a removed member, which all members refuse permanently.
func (c *Candidate) dropCertificates() error {
	c.h.Log.Info().Func(logging.Member("member-id", c.h.ID.MemberID)).Str("removed", c.h.ID.Removed).
		Msg("this member was removed from the cluster; waiting until the cluster adds this host again")
	if err := os.RemoveAll(c.h.Dir.PKIPath()); err != nil {
		return fmt.Errorf("--data-dir %q: %w", c.h.Dir.Path, err)
	}
	return nil
}

// await repeats rounds until one decides on an action other than start.Wait. If listen is set, it may serve the peer
// port meanwhile.
func (c *Candidate) await(ctx context.Context, listen bool) (start.Step, error) {
	var timer start.Timer
	var reopeningSince time.Time
	poll := wait.Backoff{Min: minPoll}
	for {
		step, err := c.round(ctx)
		switch {
		case err != nil:
			return step, err
		case c.h.Request.Waits() && c.evidence.ForgoesRestore(step):
			return step, c.withdrawRequest()
		case c.founding && abandonsPlan(step): // the identity is only valid for that plan
			return step, ErrPlanChanged
		case step.Action == start.Refuse && step.Problem.Cause == start.Disagreement:
			return step, c.o.Refusal
		case step.Action == start.Refuse:
			return step, step.Problem
		case timer.Expired(step, time.Now()) && step.Limit == c.h.Config.DiscoveryTimeout:
			return step, fmt.Errorf("%w after --discovery-timeout %s: %w", bootstrap.ErrTimeout, step.Limit, step.Problem)
		case timer.Expired(step, time.Now()):
			return step, step.Problem
		case step.Action != start.Wait:
			return step, nil
		}

		// With a fixed list, a host that only joins must not listen, or the founders would wait for it. A host
		// that waits because of a host record or other evidence of a cluster must listen, so that they see it.
		hasEvidence := slices.Contains([]start.Cause{start.SilentHosts, start.WrongData, start.EarlierCluster}, step.Problem.Cause)
		awaitsOldCluster := len(c.evidence.ReplacedPeers()) > 0 // the doctor on those hosts must learn of the restore
		if listen && (c.needsConsent() || hasEvidence || awaitsOldCluster) {
			stop, err := c.listen(ctx)
			if err != nil {
				return step, err
			}
			defer stop()
			listen = false
		}

		if !c.peerMayBeReopening(&reopeningSince) {
			c.report(step.Problem)
		}
		if slices.ContainsFunc(step.Cluster, func(p start.Peer) bool { return p.Standby }) {
			c.o.OnStandby()
		}

		if err := c.pause(ctx, step, &poll); err != nil {
			return step, err
		}
	}
}

// pause waits before the next round. It does not wait if a cluster has just been found, so that the host can
// request to join it at once. Founders advance by reading each other's status, so a new one ends the pause too.
func (c *Candidate) pause(ctx context.Context, step start.Step, poll *wait.Backoff) error {
	previous := c.last
	c.last = step
	if len(step.Cluster) > 0 && len(previous.Cluster) == 0 {
		return ctx.Err()
	}

	cause := step.Problem.Cause
	poll.Max = joiningPoll
	if cause == start.Forming || cause == start.SilentHosts {
		poll.Max = formingPoll
	}
	if cause != previous.Problem.Cause || c.hasNewStatus() {
		poll.Reset()
	}

	select {
	case <-c.peerChanged:
		wait.For(ctx, minPoll) // no peer can make this host spin
	case <-time.After(poll.Next()):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// hasNewStatus reports whether the other founders can read a status that this host has not announced to them.
func (c *Candidate) hasNewStatus() bool {
	return c.listening && c.needsConsent() && !reflect.DeepEqual(c.announced, &c.evidence.Ticket)
}

// round asks all hosts once, and stores and publishes the decision.
func (c *Candidate) round(ctx context.Context) (start.Step, error) {
	step, err := c.decide(ctx)
	if err != nil {
		return step, err
	}
	c.warnIfFlagUnused(step)
	c.objection = step.Objection
	if !c.needsConsent() {
		c.publish(nil)
		return step, nil
	}

	if next, changed := c.record.Apply(step.Formation); changed {
		if err := c.store(next); err != nil {
			return step, err
		}
	}
	c.publish(step.Formation.Plan)
	return step, nil
}

func (c *Candidate) store(r formation.Record) error {
	if err := r.Save(c.evidence.Dir.FormationPath); err != nil {
		return err
	}
	c.record = r
	return nil
}

// decide asks all hosts once, and returns the next step.
func (c *Candidate) decide(ctx context.Context) (step start.Step, err error) {
	if err := c.loadCredentials(); err != nil {
		if c.credentials.Load() == nil {
			return step, err
		}
		return start.Step{Action: start.Wait, Problem: start.Problem{Cause: start.Forming, Reason: err.Error()}}, nil
	}

	e := &c.evidence
	if e.Record, err = c.h.Membership(c.self.Name); err != nil { // an operator may delete it at any time
		return step, err
	}

	c.size = c.lookUp()
	c.publish(c.last.Formation.Plan)
	if c.announcing = c.hasNewStatus(); c.announcing {
		c.announced = new(c.evidence.Ticket)
	}
	c.h.Survey(ctx, c.credentials.Load().client, e, host.SurveyOptions{Request: c.request, StopWhen: c.sufficesToJoin})
	if ctx.Err() != nil {
		return step, ctx.Err()
	}

	c.trackUnreachable()
	c.gatherTraces(ctx)
	return start.Decide(*e), nil
}

// publish sets what the other hosts learn about this one.
func (c *Candidate) publish(proposal formation.Plan) {
	r := c.record
	r.Joining = r.Joining || c.evidence.Settings.Existing
	c.evidence.Ticket = r.Status(c.size, proposal)
	c.answer.Store(&start.Answer{Status: c.evidence.Ticket, Record: c.evidence.Record, Objection: c.objection})
}

// Record returns the host record, as the last round has found it. It is safe for concurrent use after Run.
func (c *Candidate) Record() *start.Record {
	if a := c.answer.Load(); a != nil {
		return a.Record
	}
	return nil
}

// request returns the request for a peer. It asks to join only at the cluster that the last round has chosen.
func (c *Candidate) request(peerURL string) (r host.Request) {
	r.Changed = c.announcing
	i := slices.IndexFunc(c.last.Cluster, func(p start.Peer) bool { return p.URL == peerURL })
	if cfg := c.h.Config; cfg.Autopilot && i >= 0 {
		r.Incarnation = c.last.Cluster[i].Incarnation
		r.Join = &host.Join{
			Name: c.self.Name, PeerURLs: c.self.PeerURLs, Zone: cfg.Zone,
			HostKey: c.credentials.Load().hostKey, Refused: c.o.RefusedID, Level: fsm.NewestLevel,
		}
	}
	return r
}

// sufficesToJoin reports whether this answer alone lets the host join. Then the host does not wait for the other
// addresses, one of which may be that of the dead member that it replaces.
func (c *Candidate) sufficesToJoin(p start.Peer) bool {
	e := c.evidence
	e.Peers = []start.Peer{p}
	chosen := !e.Settings.AwaitsAddition() || (len(c.last.Cluster) > 0 && p.Is(c.last.Cluster[0].Cluster))
	return chosen && start.Decide(e).Action == start.Join
}

// trackUnreachable updates Peer.SilentFor for each unreachable peer. A peer that was reached starts from zero again.
func (c *Candidate) trackUnreachable() {
	silent := map[string]time.Time{}
	for i, p := range c.evidence.Peers {
		if p.Reach < start.Unresponsive {
			silent[p.URL] = cmp.Or(c.unreachableSince[p.URL], time.Now())
			c.evidence.Peers[i].SilentFor = time.Since(silent[p.URL])
		}
	}
	c.unreachableSince = silent
}

// report logs why the host is waiting, when that changes. Every first start waits briefly, so it is
// the receiver of Options.OnWaiting that warns about a long wait.
func (c *Candidate) report(p start.Problem) {
	if p.Error() == c.reason || p.Reason == "" {
		return
	}
	c.reason = p.Error()
	c.o.OnWaiting(c.reason)
	c.h.Log.Info().Str("missing", c.reason).Msg("waiting to form or join a cluster")
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }
