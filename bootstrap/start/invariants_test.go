package start_test

import (
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// This file has the properties that the model checks. They use the true state of the world, not the Evidence.

type violation uint8

const (
	foundedDespiteSilence violation = iota + 1
	foundedDespiteRecord
	foundedWithOldSecret
	foundedOverBackups
	restoredDespiteSilence
	createdBesideData
	createdByJoiner
	emptiedByRequest
	joinedReplaced
	changedCluster
	originalStopped
	continuedStopped
	copyRuns
	supersededRuns
	supersededResumes
	recoveredBesideQuorum
	conflictUnreported
	neverSettles
	deadEnd
	circularAdvice
	dataAbandoned
	wrongFilesUsed
	healedUnsafely
	sharedRecord
	needlessStep
	lateFounderRefused
	startedTwice
	tokenReused
)

func (v violation) String() string {
	return [...]string{
		0:                      "no violation",
		foundedDespiteSilence:  "hosts with a host record formed an empty cluster while a listed or recorded host was silent",
		foundedDespiteRecord:   "hosts formed an empty cluster despite the host record of one that has served",
		foundedWithOldSecret:   "hosts formed another empty cluster with an old secret, without an operator",
		foundedOverBackups:     "hosts formed an empty cluster over backups, without an operator",
		restoredDespiteSilence: "hosts restored a backup while a listed host was silent",
		createdBesideData:      "hosts formed or restored a cluster beside a member that they could reach",
		createdByJoiner:        "a host with --initial-cluster-state existing began to form or restore a cluster",
		emptiedByRequest:       "a host that was told to restore, and perhaps to cancel, began to form an empty cluster",
		joinedReplaced:         "a host gave up its restore for the cluster that it was to replace",
		changedCluster:         "a host joined another cluster than its own, without an operator",
		originalStopped:        "a member that a quorum works with has exited",
		continuedStopped:       "a recovery has stopped a member whose cluster has continued since",
		copyRuns:               "a rejected copy keeps running",
		supersededRuns:         "a member keeps running beside the cluster that was recovered from its own",
		supersededResumes:      "a member that a recovery has stopped runs again, without an operator",
		recoveredBesideQuorum:  "a member was recovered although its cluster or a successor has a quorum",
		conflictUnreported:     "two clusters serve, and no member reports it",
		neverSettles:           "the hosts never stop changing",
		deadEnd:                "no remedy applies",
		circularAdvice:         "the remedies run in a circle",
		dataAbandoned:          "the remedies have abandoned intact data",
		wrongFilesUsed:         "a member runs or was recovered with old or foreign files",
		healedUnsafely:         "a host has set data aside that its cluster may need",
		sharedRecord:           "a second cluster on a host is not told that it shares the host record",
		needlessStep:           "legitimate work needs an operator's step that it should not need",
		lateFounderRefused:     "a founder that has never started is refused",
		tokenReused:            "a discovery token has formed a second cluster",
		startedTwice:           "a founder that has lost its data starts again under its member ID",
	}[v]
}

// An exemption is a second cluster that no rule can prevent.
type exemption uint8

const (
	// noEvidence: hosts without any host record have formed a cluster, and reached no member of the existing one.
	noEvidence exemption = iota + 1
	// joinedWithoutRecord: a host without a host record has asked the only cluster that responds, which is somebody else's.
	joinedWithoutRecord
	// undiscoverable: the other cluster is at addresses that neither discovery, a membership nor a host record has.
	// For a restore, only discovery counts.
	undiscoverable
	exemptions
)

func (w *world) ended() bool { return w.violation != 0 || w.exemption != 0 }

func (w *world) violate(v violation) {
	if !w.ended() {
		w.violation = v
	}
}

func (w *world) exempt(e exemption) {
	if !w.ended() {
		w.exemption = e
	}
}

// checkFounder is called before a host begins to form or restore a cluster.
func (w *world) checkFounder(h *host, action start.Action) {
	switch {
	case h.request.state != noRequest && action == start.Form:
		w.violate(emptiedByRequest)
	case h.onlyJoins():
		w.violate(createdByJoiner)
	}
}

// checkWithdrawal is called before a host gives up its request, in order to join a cluster. A request that waits never joins.
func (w *world) checkWithdrawal(h *host, step start.Step) {
	urls := slices.Clone(step.Problem.URLs)
	for _, p := range step.Cluster {
		urls = append(urls, p.URL)
	}
	for _, a := range addressesOf(urls).addresses() {
		if p := w.at(a); p != nil && p.phase == running && h.request.replaces&setOf(p.disk.cluster) != 0 {
			w.violate(joinedReplaced)
		}
	}
}

// checkCreation is called before hosts form or restore a cluster.
func (w *world) checkCreation(founders []*host, restore bool) {
	required := w.founders()
	hasRecord := false
	for _, h := range founders {
		if hasRecord = hasRecord || h.record.cluster != 0; !restore {
			required |= h.record.peers
		}
	}

	for _, a := range required.addresses() {
		switch h := w.at(a); {
		case h != nil && h.phase == running && w.hasData(h):
			w.violate(createdBesideData)
		case h != nil && (h.listens || h.phase == founding || h.phase == running):
		case restore:
			w.violate(restoredDespiteSilence)
		case hasRecord:
			w.violate(foundedDespiteSilence)
		}
	}

	unpermitted := slices.ContainsFunc(founders, func(h *host) bool { return !h.mayForm })
	replacesCluster := !restore && w.backup != 0 && unpermitted
	remembers := slices.ContainsFunc(founders, func(h *host) bool { return h.record.identified })
	switch {
	case !restore && remembers:
		w.violate(foundedDespiteRecord)
	case replacesCluster && w.backsUp:
		w.violate(foundedOverBackups)
	case replacesCluster && w.oldSecret:
		w.violate(foundedWithOldSecret)
	case !w.any(w.hasData):
	case w.token != 0 && !restore:
		w.violate(tokenReused)
	case hasRecord || restore:
		w.exempt(undiscoverable)
	default:
		w.exempt(noEvidence)
	}
}

// checkFirstStart is called before an empty founder takes its slot in a cluster that has formed.
func (w *world) checkFirstStart(s memberSlot) {
	if s.started {
		w.violate(startedTwice)
	}
}

// checkJoin is called before a host asks a cluster to add it, and before it joins.
func (w *world) checkJoin(h *host, c clusterRef) {
	if h.request.state == requestWaits {
		w.violate(joinedReplaced)
	}

	own := h.record.cluster
	if h.disk.content == start.Removed {
		own = h.disk.cluster
	}
	switch foreign := w.clusters[c].foreign; {
	case own != 0 && foreign, h.disk.content == start.Removed && c != own:
		w.violate(changedCluster)
	case foreign && w.any(func(p *host) bool { return p.phase == running && w.hasData(p) && w.listed.has(p.addr) }):
		w.violate(changedCluster)
	case foreign:
		w.exempt(joinedWithoutRecord)
	}
}

// checkFiles is called before a member resumes or is recovered.
func (w *world) checkFiles(h *host) {
	if h.mistake != 0 || h.disk.outdated || h.disk.content != start.Member {
		w.violate(wrongFilesUsed)
	}
}

// checkHealing is called before a host sets its data aside without an operator.
func (w *world) checkHealing(h *host) {
	d := h.disk
	leader := w.serving(h.disk.cluster)
	eligible := w.readmits() && d.outdated && d.successor == 0
	dispensable := leader != nil && leader.disk.log.index >= d.log.index && !leader.disk.log.rejects(d)
	hasTwin := w.any(func(p *host) bool { return p.hasLeader && p.disk.cluster == d.cluster && p.disk.member == d.member })
	if !eligible || !dispensable || hasTwin {
		w.violate(healedUnsafely)
	}
}

// checkExit is called before a member exits.
func (w *world) checkExit(h *host, p start.Problem) {
	switch {
	case p.Cause == start.Superseded && h.disk.quorumAt >= w.at(addressOf(p.URLs[0])).disk.cluster:
		w.violate(continuedStopped)
	case h.hasLeader:
		w.violate(originalStopped)
	}
}

// knowsAddress reports whether a member has another host's address, from its membership or from discovery.
func (w *world) knowsAddress(h, other *host) bool {
	return h.disk.peers().has(other.addr) || (w.autopilot && w.listed.has(other.addr))
}

// checkRecovery is called before a member is recovered.
func (w *world) checkRecovery(h *host) {
	c := h.disk.cluster
	serves := func(p *host) bool { return p.hasLeader && w.descends(p.disk.cluster, c) }
	hasQuorum := h.disk.log.majority(func(s memberSlot) bool {
		p := w.at(s.addr)
		return s.member == h.disk.member || (p != nil && p.runs(c) && p.disk.member == s.member)
	})
	switch {
	case hasQuorum, w.any(func(p *host) bool { return serves(p) && w.knowsAddress(h, p) }):
		w.violate(recoveredBesideQuorum)
	case w.any(serves):
		w.exempt(undiscoverable)
	}
}

// checkSettled is called when the hosts have nothing left to do.
func (w *world) checkSettled() {
	split := false
	seen := false
	for h := range w.all() {
		if h.phase == running && h.disk.successor != 0 {
			w.violate(supersededResumes)
		}
		for p := range w.all() {
			dials := h.disk.peers() != 0 && w.listed.has(p.addr) // also with a static list
			if h.phase == running && p.hasLeader && (w.knowsAddress(h, p) || dials) {
				w.checkPair(h, p)
			}

			twoClusters := h.hasLeader && w.hasData(h) && w.hasData(p) && h.disk.cluster != p.disk.cluster
			ownQuorum := h != p && h.runs(p.disk.cluster) && h.disk.member == p.disk.member && h.disk.peers() == 0
			if p.hasLeader && (twoClusters || ownQuorum) {
				split = true
				seen = seen || w.knowsAddress(h, p)
			}
		}
	}

	if split && !seen { // after a recovery while the other members were down, or a copy of a stopped single member
		w.exempt(undiscoverable)
	}
}

// checkPair checks a running member against a serving one whose address it has.
func (w *world) checkPair(h, p *host) {
	c := h.disk.cluster
	peerCluster := p.disk.cluster
	succeeded := w.clusters[peerCluster].recovered&setOf(c) != 0
	continued := w.any(func(q *host) bool { return q.runs(c) && q.disk.quorumAt >= peerCluster })
	reported := func() bool {
		return slices.ContainsFunc(w.problems(h), func(p start.Problem) bool { return p.Cause == start.OtherCluster || p.Cause == start.Superseded })
	}

	discoverable := w.autopilot && w.listed.has(p.addr)
	switch {
	case c == peerCluster && p.disk.log.rejects(h.disk) && h.disk.peers().has(p.addr):
		w.violate(copyRuns)
	case succeeded && !continued:
		w.violate(supersededRuns)
	case c != peerCluster && h.hasLeader && (succeeded || discoverable) && !reported():
		w.violate(conflictUnreported)
	}
}
