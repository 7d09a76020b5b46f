package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// lookupInterval is the time between lookups in discovery while nothing is wrong and nobody asks.
	lookupInterval = 5 * time.Minute
	// A status report requests a new round if the last lookup is older than lookupMaxAge, and waits up to
	// lookupWait for it.
	lookupMaxAge, lookupWait = 5 * time.Second, 400 * time.Millisecond
	// lookupPollInterval is the time between checks whether a lookup has finished.
	lookupPollInterval = 20 * time.Millisecond
)

// A watcher keeps calling start.Decide while the member runs. It asks the other hosts when a peer
// refuses this member, when there is no leader, and when a report is due. While a member is stopped, its
// peers may move, autopilot may replace all of them, and its cluster may be recovered without it.
type watcher struct {
	*attempt
	refresh  chan struct{} // a report needs a new round
	decision atomic.Pointer[decision]
	leaving  atomic.Bool

	// Only the goroutine of watch uses these fields.
	timer     start.Timer
	discovery start.Discovery // the last answer
	logged    []string
}

// A decision is the result of one round.
type decision struct {
	start.Step
	listedAt time.Time     // when discovery last answered
	replaced chan struct{} // closed after the next round
}

func newWatcher(a *attempt) *watcher {
	w := &watcher{attempt: a, refresh: make(chan struct{}, 1)}
	w.decision.Store(&decision{listedAt: time.Now(), replaced: make(chan struct{})})
	return w
}

// watch runs until the attempt ends.
func (w *watcher) watch() {
	interval := 2 * w.host.Config.ElectionTimeout
	ticks := time.Tick(interval)
	var lastRound time.Time // zero before the first round
	var duplicate error
	for leaderlessTicks, needsLookup := 0, false; ; {
		linksChanged := w.mesh.Changed()
		var poll <-chan time.Time
		lookupDone := false
		if needsLookup {
			if lookupDone = w.lookUp(); !lookupDone {
				poll = time.After(lookupPollInterval)
			}
		}

		// Decide needs to know when the cluster last had a quorum. That is in the database, so wait until it
		// is loaded.
		loading := w.ranBefore && w.running.Load() == nil && w.step.Action != start.Repair
		previous := w.decision.Load()
		switch {
		case loading:
			poll = time.After(5 * lookupPollInterval)
		case lookupDone, duplicate != nil, lastRound.IsZero() && w.host.ID.Unconfigured, time.Since(lastRound) > interval/2 && w.mayBeStale(previous.Step):
			// Rounds that only recheck an unsettled decision are at least half an interval apart.
			w.reevaluate(duplicate, lookupDone)
			lastRound = time.Now()
			duplicate = nil
			needsLookup = needsLookup && !lookupDone
		}

		select {
		case <-linksChanged:
		case <-poll:
		case duplicate = <-w.mesh.Duplicate():
		case <-w.refresh:
			needsLookup = true
		case <-ticks:
			leaderlessTicks++
			if w.leader() != 0 {
				leaderlessTicks = 0
			}
			// A single tick without a leader may be an ordinary election.
			lookupDue := needsLookup || leaderlessTicks > 1 || time.Since(previous.listedAt) > lookupInterval
			needsLookup = w.hasOtherHosts() && (lookupDue || w.host.LostAddress())
		case <-w.ctx.Done():
			return
		}
	}
}

// hasOtherHosts reports whether there are hosts to ask besides the members: those in discovery, or those of the cluster
// that this member was recovered from.
func (w *watcher) hasOtherHosts() bool {
	return w.discovered != nil || (w.host.ID.Recovered != nil && len(w.host.ID.Recovered.Peers) > 0)
}

// lookUp reports whether discovery has a recent answer. If not, it has requested one. It ends the attempt if
// this host's address has changed.
func (w *watcher) lookUp() bool {
	if w.discovered == nil {
		return true
	}
	answer, err := w.discovered.Latest()
	if errors.Is(err, bootstrap.ErrLookupPending) {
		return false
	}
	w.reportLookup(len(answer.Peers), err)

	if w.discovery = host.DiscoveryFromLookup(w.host.Config, answer, err); w.host.LostAddress() && slices.ContainsFunc(w.discovery.URLs, host.IsLocal) {
		w.log.Warn().Strs("peer-urls", w.host.ID.PeerURLs).Msg("this host's address has changed; restarting the member at the new one")
		w.fail(fmt.Errorf("this host no longer has the member's address; %w", errRestart))
	}
	return true
}

// reportLookup keeps a notice while discovery fails, because autopilot asks only when it needs a host. The error may
// have a command's output, so it is only logged.
func (w *watcher) reportLookup(hosts int, err error) {
	if err == nil && hosts > 0 {
		w.notices.Remove(health.DiscoveryUnusable)
		return
	}

	n := health.DiscoveryUnusable.New(nil).Notice()
	if w.isReady() && !w.stopping.Load() && w.notices.Add(n) {
		w.log.Info().Err(err).Str("reason", n.Code).Msg(n.Message)
	}
}

// mayBeStale reports whether the last decision may be out of date even without a new answer from discovery.
func (w *watcher) mayBeStale(last start.Step) bool {
	m := w.running.Load()
	conflictRemains := len(last.Conflicts) > 0 && !w.hasOtherHosts() // otherwise the next lookup checks it
	runsTwice := m != nil && len(m.CopyConflicts()) > 0
	if last.Action == start.Wait || conflictRemains || runsTwice {
		return true
	}
	return slices.ContainsFunc(w.mesh.Peers(), func(p mesh.PeerStatus) bool {
		op, _ := errors.AsType[*net.OpError](p.LastError)
		failedAfterDial := p.LastError != nil && (op == nil || op.Op != "dial")
		return !connected(p) && failedAfterDial
	})
}

// reevaluate asks the other hosts, and acts. listed says that discovery has a new answer.
func (w *watcher) reevaluate(duplicate error, listed bool) {
	e := w.evidence()
	if duplicate != nil {
		e.Running.DuplicateError = duplicate.Error()
	}
	if client, err := w.host.Client(w.host.ID.Plan()); err == nil { // otherwise the next round asks
		w.host.Survey(w.ctx, client, &e, host.AsMember(e))
		if !e.Running.HasLeader {
			w.host.QueryOwnName(w.ctx, client, &e)
		}
		client.Close()
	}
	if w.ctx.Err() == nil {
		w.execute(e, start.Decide(e), listed)
	}
}

// evidence returns this member's local state, without querying its peers.
func (w *watcher) evidence() start.Evidence {
	e := w.host.Evidence()
	e.Discovery = w.discovery
	e.Dir.Copies = w.gate.rejections()
	e.Dir.Cluster.Incarnation = w.incarnation()
	e.Discovery.URLs = w.host.CurrentURLs(e.Discovery.URLs)
	e.Running = &start.Running{Ready: w.isReady(), HasLeader: w.leader() != 0, QuorumAt: w.reporter.lastQuorumTime()}

	m := w.running.Load()
	if m == nil {
		return e
	}

	members := m.View().Members
	peers := w.mesh.Peers()
	e.Dir.Content = start.Member
	if len(members.All()) > 0 {
		e.Dir.Peers = nil
	}

	for _, p := range members.All() {
		entry := bootstrap.Member{ID: p.ID, Name: p.Name, PeerURLs: w.host.CurrentURLs(p.PeerURLs)}
		self := p.ID == e.Dir.Member
		if !self {
			e.Dir.Peers = append(e.Dir.Peers, entry)
		}
		runningVoter := !p.Learner && (self || connected(linkTo(peers, p.ID)))
		if runningVoter && e.Running.HasLeader && config.DiscoveryOf(w.host.UserConfig).Flag != "" {
			e.Running.Voters = append(e.Running.Voters, entry)
		}
	}

	for _, p := range peers {
		if errors.Is(p.LastError, mesh.ErrOtherCluster) || errors.Is(p.LastError, certificate.ErrForeign) {
			e.Running.ClusterMismatches = append(e.Running.ClusterMismatches, strings.Join(p.URLs, ",")+": "+p.LastError.Error())
		}
	}
	for _, id := range m.CopyConflicts() {
		e.Running.DuplicateMembers = append(e.Running.DuplicateMembers, cmp.Or(w.nameOf(id), hex(id)))
	}
	return e
}

// execute acts on a decision and, unless it stops the member, publishes it.
func (w *watcher) execute(e start.Evidence, step start.Step, listed bool) {
	switch {
	case step.Action == start.Leave:
		w.leave()
		return
	case step.Action == start.Refuse, w.timer.Expired(step, time.Now()):
		w.fail(w.refuse(step))
		return
	}

	if twin, ok := e.DuplicateProcess(); ok {
		w.gate.onDuplicate(mesh.Hello{From: twin.Member, Starts: twin.Starts})
	} else if !e.Running.HasLeader && w.discovered != nil { // with a twin, the members at new addresses may be copies too
		w.urlUpdater.redial(w.mesh, e.ClusterPeers())
	}
	if slices.ContainsFunc(step.Conflicts, func(p start.Problem) bool { return p.Cause == start.Superseded }) {
		w.recordQuorum()
	}
	if step.Problem.Cause == start.Superseded { // its remedy only applies once this member has stopped
		step.Problem.Reason = "a peer was recovered as a new cluster; this member stops unless a leader is elected"
		step.Problem.Remedies = nil
	}
	w.logProblems(step)

	old := w.decision.Load()
	next := &decision{Step: step, listedAt: time.Now(), replaced: make(chan struct{})}
	if !listed {
		next.listedAt = old.listedAt
	}
	w.decision.Store(next)
	close(old.replaced)
}

// recordQuorum records that this cluster has a quorum although a successor exists. An idle cluster commits no
// entries whose times would prove that after a restart.
func (w *watcher) recordQuorum() {
	now := time.Now()
	if w.running.Load() == nil || now.Sub(w.host.Recorded().QuorumAt) < time.Minute {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, w.host.Config.ElectionTimeout)
	defer cancel()
	if w.node.ReadIndex(ctx) != nil {
		return // the leader that this member knows has no quorum
	}
	w.host.TryRecord(func(id *datadir.Identity) { id.QuorumAt = now },
		"cannot record in the data directory that this cluster has continued; retrying")
}

// logProblems logs the problems that the last round did not have.
func (w *watcher) logProblems(step start.Step) {
	var texts []string
	for _, p := range problemsOf(step) {
		texts = append(texts, p.Error())
		if !slices.Contains(w.logged, p.Error()) {
			w.log.Warn().Str("reason", string(p.Cause)).Msg(p.Error())
		}
	}
	w.logged = texts
}

func problemsOf(step start.Step) []start.Problem {
	if step.Action == start.Wait {
		return []start.Problem{step.Problem}
	}
	return step.Conflicts
}

// noLeaderReason returns why the member finds no leader, or "" if the watcher knows no reason.
func (w *watcher) noLeaderReason() string {
	if latest := w.decision.Load(); latest.Action == start.Wait {
		return latest.Problem.Error()
	}
	return ""
}

// conflicts is member.Config.Conflicts.
func (w *watcher) conflicts() (all []*conclavepb.Conflict) {
	if latest := w.decision.Load(); w.hasOtherHosts() && time.Since(latest.listedAt) > lookupMaxAge {
		wait.Signal(w.refresh)
		select {
		case <-latest.replaced:
		case <-time.After(lookupWait):
		}
	}
	for _, p := range slices.Concat(w.versionProblems(), problemsOf(w.decision.Load().Step)) {
		all = append(all, &conclavepb.Conflict{Cause: string(p.Cause), Message: p.Error(), Condition: health.MemberConflict.From(p).Proto()})
	}
	return all
}
