package autopilot_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/member/autopilot"
)

const (
	maxHosts     = 24
	silenceGrace = 10 * time.Second
	restartDelay = 5 * time.Second // of the packaged systemd unit
)

// A hostSet has one bit for each host.
type hostSet uint32

func (s hostSet) contains(h *host) bool { return s&h.bit() != 0 }

type host struct {
	index      int
	name, zone string
	urls       []string
	priority   int64
	existing   bool // --initial-cluster-state existing

	disk
	*process // nil while it is down
	// member is the member that has its address, or nil.
	member *simMember

	terminated, staysListed bool
	downUntil, slowUntil    time.Duration
	// Until loopUntil, each process exits at exitAt, before it is ready. Otherwise it is ready after startTime.
	loopUntil, exitAt, startTime time.Duration
	cutUntil                     [maxHosts]time.Duration
	badDiscovery                 discoveryResult
}

func (h *host) bit() hostSet { return 1 << h.index }

// disk is a host's persistent state.
type disk struct {
	file    []byte // the formation.Record
	id      uint64 // of its member, or 0 for a candidate
	founder bool
	removed bool
	// sawCluster is for the checks: the host has stored a decision to join.
	sawCluster bool
}

// process is a host's in-memory state, which is lost in a crash.
type process struct {
	listening bool
	status    formation.Status

	// The state of a candidate.
	record           formation.Record
	proposal         formation.Plan
	members          hostSet
	refused          uint64
	unreachableSince [maxHosts]time.Duration // since when
	round            round

	// The state of a member.
	history   autopilot.History
	standbys  hostSet
	requests  [maxHosts]request
	additions []time.Duration
}

// round is a candidate's progress in asking all hosts once.
type round struct {
	begun, discoveryFailed bool
	pending                hostSet
	view                   formation.View
	// offer is a member that has the candidate's address and has not started.
	offer *simMember
}

// discoveryResult is the result of a discovery lookup, which a fault may falsify.
type discoveryResult struct {
	listed hostSet
	failed bool
	until  time.Duration
}

// mayBootstrap decides whether a new data directory may form a cluster. It never allows enough for two disjoint clusters.
func (w *simulation) mayBootstrap() bool {
	if w.bootstrapDirs+1 >= 2*w.founders {
		return false
	}
	w.bootstrapDirs++
	return true
}

func (w *simulation) provision() *host {
	// Names and addresses sort differently, and neither by age.
	i := len(w.hosts)
	h := &host{
		index: i, name: fmt.Sprint("h", i*7%maxHosts), urls: []string{fmt.Sprintf("https://10.0.%d.%d:2380", w.rand.IntN(10), i)},
		zone: pick(w, w.zones...), priority: int64(w.rand.IntN(w.priorities)), existing: !w.mayBootstrap(),
	}
	w.hosts = append(w.hosts, h)
	w.logf("new host %s: zone %q, priority %d, existing %t", h.name, h.zone, h.priority, h.existing)
	return h
}

func (w *simulation) liveHosts() []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.terminated })
}

func (w *simulation) hostOf(t formation.Ticket) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == t.Name })]
}

// published returns the correct answer of discovery.
func (w *simulation) published() (listed hostSet) {
	for _, h := range w.hosts {
		if h.process != nil || h.staysListed || (!h.terminated && !w.healthChecked) {
			listed |= h.bit()
		}
	}
	return listed
}

func (w *simulation) discover(h *host) discoveryResult {
	if w.now < h.badDiscovery.until {
		return h.badDiscovery
	}
	return discoveryResult{listed: w.published()}
}

func (w *simulation) canDial(from, to *host) bool {
	return from.process != nil && to.process != nil && to.listening && w.now >= from.cutUntil[to.index]
}

func (w *simulation) load(h *host) (r formation.Record) {
	if h.file != nil {
		if err := json.Unmarshal(h.file, &r); err != nil {
			w.failf("%v", err)
		}
	}
	return r
}

func (w *simulation) save(h *host, r formation.Record) {
	var err error
	if h.file, err = json.Marshal(r); err != nil {
		w.failf("%v", err)
	}
	h.record = r
}

// supervise restarts a host's process when it is due, and lets one in a crash loop exit.
func (w *simulation) supervise(h *host) {
	looping := w.now < h.loopUntil
	switch {
	case h.process != nil && looping && w.now >= h.exitAt:
		h.process = nil
		h.downUntil = w.now + restartDelay
	case h.process == nil && !h.terminated && w.now >= h.downUntil:
		w.start(h)
		h.slowUntil = max(h.slowUntil, h.loopUntil, w.now+h.startTime)
		if looping {
			h.exitAt = w.now + w.policy.Tick<<w.rand.IntN(4)
		}
	}
}

// start starts a host's process, or makes it change between candidate and member.
func (w *simulation) start(h *host) {
	if h.process = new(process); h.id == 0 {
		return
	}
	h.listening = true
	h.status = formation.Status{Phase: formation.Member, Ticket: formation.Ticket{Name: h.name, PeerURLs: h.urls}}
	if h.founder {
		r := w.load(h)
		h.status.Ticket = r.Ticket
		h.status.Plan = r.Consent
		h.status.Consented = true
	}
}

func (w *simulation) publish(h *host) {
	r := h.record
	r.Joining = r.Joining || h.existing
	if h.status = r.Status(w.founders, h.proposal); h.sawCluster && h.status.Phase == formation.Blank {
		w.failf("%s has forgotten that a cluster exists", h.name)
	}
}

// identify opens the peer port once discovery lists the host.
func (w *simulation) identify(h *host) {
	if !w.discover(h).listed.contains(h) {
		return
	}
	w.instances++
	r := w.load(h).Resume(fmt.Sprint("instance", w.instances), h.name, h.urls)
	if h.removed {
		r, _ = r.Apply(formation.Decision{Action: formation.Join})
	}
	w.save(h, r)
	w.publish(h)
	h.listening = true
}

// stepCandidate continues a round. Other hosts may act between any two of its requests.
func (w *simulation) stepCandidate(h *host) {
	r := &h.round
	switch {
	case w.now < h.slowUntil:
		return
	case !h.listening:
		w.identify(h)
		return
	case !r.begun:
		a := w.discover(h)
		for _, t := range h.record.Consent {
			a.listed |= w.hostOf(t).bit()
		}
		*r = round{begun: true, discoveryFailed: a.failed, pending: (a.listed | h.members) &^ h.bit(), view: formation.View{Hosts: r.view.Hosts[:0], GraceExpired: true}}
	}

	for r.pending != 0 {
		// Pick the first unasked host at or after a random index, wrapping around.
		from := w.rand.IntN(len(w.hosts))
		next := w.hosts[(from+bits.TrailingZeros32(bits.RotateLeft32(uint32(r.pending), -from)))%32]
		r.pending &^= next.bit()
		if w.queryPeer(h, next); !h.record.Joining && w.faultOneIn(4) {
			return // the round continues in a later step
		}
	}

	r.begun = false
	w.decide(h)
}

// queryPeer adds the status of another host to a candidate's view.
func (w *simulation) queryPeer(h, peer *host) {
	v := &h.round.view
	if !w.canDial(h, peer) {
		h.unreachableSince[peer.index] = cmp.Or(h.unreachableSince[peer.index], w.now)
		v.Unreachable = append(v.Unreachable, peer.urls[0])
		v.GraceExpired = v.GraceExpired && w.now-h.unreachableSince[peer.index] > silenceGrace
		return
	}
	if h.unreachableSince[peer.index] = 0; w.faultOneIn(50) {
		v.Unknown = append(v.Unknown, peer.urls[0])
		return
	}

	status := peer.status
	if peer.id != 0 && !w.faultOneIn(10) { // a member that is still starting lists no members
		s := h.member
		// A cluster that still waits for this host as a founding member does not report itself as formed.
		awaited := status.Consented && status.Plan.Equal(h.record.Consent) && s != nil && s.id == founderID(h) && !s.started
		if status.Formed = !awaited; s != nil && !s.started && s.id != h.refused {
			h.round.offer = s
		}
		h.members = w.addresses
		w.request(peer, h)
	}

	v.Hosts = append(v.Hosts, status)
}

// decide ends a round. The host may crash before and after each write to its disk.
func (w *simulation) decide(h *host) {
	d := formation.Decide(h.status, h.round.view)
	if h.round.discoveryFailed && !h.status.Consented && d.Action != formation.Join {
		d = formation.Decision{}
	}

	next, changed := h.record.Apply(d)
	if (changed || d.Action == formation.Bootstrap) && w.faultOneIn(10) {
		w.crash(h)
		return
	}

	if changed {
		w.checkDecision(h, d)
		h.sawCluster = h.sawCluster || d.Action == formation.Join
		if w.save(h, next); w.faultOneIn(6) {
			if w.crash(h); d.Action == formation.Consent {
				w.count("crash after a consent")
			}
			return
		}
	}

	h.proposal = d.Plan
	w.publish(h)
	switch s := h.round.offer; {
	case d.Action == formation.Bootstrap:
		w.checkBootstrap(h, d.Plan)
		w.bootstrap(h, d.Plan)
	case d.Action != formation.Join || s == nil || s != h.member || w.term == 0:
	case s.claimed:
		w.count("start refused")
		h.refused = s.id
	default:
		w.logf("%s joins as %d", h.name, s.id)
		h.id = s.id
		h.founder = false
		s.claimed = true
		s.dataLost = false
		w.start(h)
	}
}

func founderID(h *host) uint64 { return uint64(h.index + 1) }

// bootstrap starts h as a founding member. The first such host creates the membership.
func (w *simulation) bootstrap(h *host, plan formation.Plan) {
	w.logf("%s starts as a founding member", h.name)
	if w.plan == nil {
		w.count("formed")
		w.plan = plan
		w.size = w.founders
		w.lastID = maxHosts
		for _, t := range plan {
			founder := w.hostOf(t)
			w.addMember(founder, founderID(founder), autopilot.Voter).dataLost = w.destroyed[t.Instance]
		}
	}
	if h.id, h.founder = founderID(h), true; h.member != nil && h.member.id == h.id {
		h.member.claimed = true
	}
	w.start(h)
}
