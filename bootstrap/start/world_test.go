package start_test

import (
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// This file has the state of the model that TestModel explores. A world has no pointers, and refers to
// everything by small numbers, so that worlds can be copied and compared.

const (
	maxHosts    = 5
	maxAddress  = 12
	clusterSize = 3
)

// An address counts from 1.
type address uint8

// A set contains addresses or clusters.
type set uint16

func setOf[T ~uint8](v T) set    { return 1 << v }
func (s set) has(a address) bool { return s&setOf(a) != 0 }
func (s set) size() int          { return bits.OnesCount16(uint16(s)) }

func (s set) addresses() (all []address) {
	for a := address(1); a <= maxAddress; a++ {
		if s.has(a) {
			all = append(all, a)
		}
	}
	return all
}

type world struct {
	autopilot bool // with --cluster-size 3; otherwise the hosts have a static list
	listed    set  // by discovery, or in the static list
	token     set  // the addresses in a discovery token, with autopilot; 0 in the other two cases
	used      set  // the addresses that hosts have ever had
	hosts     [maxHosts]host
	clusters  [10]cluster // from index 1
	newest    clusterRef
	backup    clusterRef // the last cluster that has served, other than a foreign one
	clones    uint8
	oldSecret bool // the cluster secret is older than seven days
	backsUp   bool // all hosts have the same --backup-to

	// A world with one of these has no successors.
	violation violation
	exemption exemption
}

// A clusterRef is an index in world.clusters. It also serves as the incarnation, and as a logical time.
type clusterRef uint8

type cluster struct {
	id        uint16 // the same founders produce the same cluster ID
	ancestors set    // by a restore or a recovery
	recovered set    // the ancestors from which it has the data, by recoveries alone
	foreign   bool   // it is somebody else's, and has the same secret
}

type phase uint8

const (
	off      phase = iota // the machine is down
	booting               // the process is about to start
	exited                // the process has refused to run
	waiting               // it has no member, and asks the other hosts
	founding              // it waits for the other founders
	running               // it runs a member
)

type host struct {
	addr              address // 0: there is no such host
	phase             phase
	existing, restore bool // --initial-cluster-state existing, and --restore-from
	request           request
	mayForm           bool // the permission of conclave reset --forget-cluster
	disk              disk
	snapshot          disk // an earlier copy of disk
	mistake           mistake
	record            record
	ticket            ticket
	tickets           uint8 // how many it has had
	process
}

// A request models the restore request in the data directory.
type request struct {
	state    requestState
	replaces set
	aside    disk // the member that the command has set aside
}

type requestState uint8

const (
	noRequest requestState = iota
	requestWaits
	requestWithdrawn
)

// onlyJoins and restores are the settings as host.ApplyRequest returns them.
func (h *host) onlyJoins() bool {
	return h.request.state == requestWithdrawn || (h.existing && h.request.state == noRequest)
}
func (h *host) restores() bool { return h.restore || h.request.state == requestWaits }

// process is the state that a host loses when its process exits.
type process struct {
	listens          bool
	objects          bool // it publishes an objection
	proposal         plan
	founders         set
	needsAll         bool
	ready, hasLeader bool
}

type disk struct {
	content  start.Content
	cluster  clusterRef
	member   uint8
	addr     address // at its last start
	clone    uint8   // stands for the start ID; 0 unless it is a clone
	quorumAt clusterRef
	log      replica
	// successor is the cluster that has stopped this member, or 0.
	successor clusterRef
	// path stands for --data-dir. starts counts only the starts after a copy was taken, which keeps the states finite.
	path, starts uint8
	outdated     bool // it was rolled back, and no operator has accepted that
	rejected     bool // it knows that it is a copy
	neverStarted bool // it was restored or converted, and has not passed its first start
}

// replica is the replicated state.
type replica struct {
	index  uint8
	slots  [clusterSize]memberSlot
	nextID uint8
	// identified: a leader has raised the feature level, so the cluster has an incarnation ID.
	identified bool
	rejected   [3]rejection
}

// A memberSlot is one entry of the membership.
type memberSlot struct {
	member          uint8 // 0: vacant
	addr            address
	voter, started  bool
	addedByOperator bool
}

type rejection struct{ member, clone, original uint8 }

type record struct {
	cluster    clusterRef // 0: there is no record
	identified bool
	peers      set
	// member, path and starts are those of the disk that wrote the record.
	member, path, starts uint8
	knowsSnapshot        bool // host.snapshot is among the former instances
}

type ticket struct {
	ticketID
	consent plan
	joining bool
}

type ticketID struct {
	instance, round uint8
	addr            address
}

type plan [clusterSize]ticketID

// all yields the hosts that exist.
func (w *world) all() iter.Seq[*host] {
	return func(yield func(*host) bool) {
		for i := range w.hosts {
			if w.hosts[i].addr != 0 && !yield(&w.hosts[i]) {
				return
			}
		}
	}
}

// first returns the first host that matches, or nil.
func (w *world) first(match func(*host) bool) *host {
	for h := range w.all() {
		if match(h) {
			return h
		}
	}
	return nil
}

func (w *world) any(match func(*host) bool) bool { return w.first(match) != nil }
func (w *world) at(a address) *host              { return w.first(func(h *host) bool { return h.addr == a }) }

// addHost returns a new, empty host, or nil if there are maxHosts.
func (w *world) addHost(a address) *host {
	i := slices.IndexFunc(w.hosts[:], func(h host) bool { return h.addr == 0 })
	if i < 0 {
		return nil
	}
	w.hosts[i] = host{addr: a, phase: booting}
	w.used |= setOf(a)
	return &w.hosts[i]
}

// unusedAddress returns the address after the highest one that was ever used.
func (w *world) unusedAddress() address { return address(bits.Len16(uint16(w.used | 1))) }

func (w *world) addCluster(c cluster) clusterRef {
	if int(w.newest) == len(w.clusters)-1 {
		w.violate(circularAdvice) // the events alone do not create so many
		return w.newest
	}
	w.newest++
	w.clusters[w.newest] = c
	return w.newest
}

func (w *world) isForeign(h *host) bool { return w.clusters[h.disk.cluster].foreign }

// hasData reports whether a host has an intact member of the operator's own cluster.
func (w *world) hasData(h *host) bool { return h.disk.content == start.Member && !w.isForeign(h) }

// descends reports whether c is the ancestor, or was restored or recovered from it.
func (w *world) descends(c, ancestor clusterRef) bool {
	return c == ancestor || w.clusters[c].ancestors&setOf(ancestor) != 0
}

// serving returns a member of the cluster that has a leader, or nil.
func (w *world) serving(c clusterRef) *host {
	return w.first(func(h *host) bool { return h.hasLeader && h.disk.cluster == c })
}

// setPhase starts or ends a host's process.
func (h *host) setPhase(p phase) { h.phase, h.process = p, process{} }

// restart does nothing to a machine that is down.
func (h *host) restart() {
	if h.phase != off {
		h.setPhase(booting)
	}
}

func (h *host) wipeData() {
	h.disk = disk{path: h.disk.path}
	h.ticket = ticket{}
	h.request = request{}
	h.mayForm = false
	h.mistake = 0
	h.restart()
}

func (h *host) runs(c clusterRef) bool { return h.phase == running && h.disk.cluster == c }

func (r *replica) findSlot(match func(memberSlot) bool) *memberSlot {
	if i := slices.IndexFunc(r.slots[:], match); i >= 0 {
		return &r.slots[i]
	}
	return nil
}

func (r *replica) slotOf(member uint8) *memberSlot {
	return r.findSlot(func(s memberSlot) bool { return s.member == member })
}
func (r *replica) slotAt(a address) *memberSlot {
	return r.findSlot(func(s memberSlot) bool { return s.addr == a })
}
func (r *replica) removed(member uint8) bool {
	return member != 0 && member < r.nextID && r.slotOf(member) == nil
}

func (r *replica) rejects(d disk) bool {
	return slices.ContainsFunc(r.rejected[:], func(x rejection) bool { return x.member == d.member && x.clone == d.clone })
}

// majority reports whether most voters match.
func (r *replica) majority(match func(memberSlot) bool) bool {
	lead := 0
	for _, s := range r.slots {
		switch {
		case s.voter && match(s):
			lead++
		case s.voter:
			lead--
		}
	}
	return lead > 0
}

// peers returns the addresses of the other members.
func (d disk) peers() (all set) {
	for _, s := range d.log.slots {
		if s.member != 0 && s.member != d.member {
			all |= setOf(s.addr)
		}
	}
	return all
}

func (w *world) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "listed: %v, clusters: %+v\n", w.listed.addresses(), w.clusters[1:w.newest+1])
	for h := range w.all() {
		phase := [...]string{"off", "booting", "exited", "waiting", "founding", "running"}[h.phase]
		fmt.Fprintf(&b, "%s: %s, leader %t, existing %t, restore %t, request %d, joining %t, record of %d with %v%s\n",
			h.addr, phase, h.hasLeader, h.existing, h.restore, h.request.state, h.ticket.joining, h.record.cluster, h.record.peers.addresses(), h.disk)
		for _, p := range w.problems(h) {
			fmt.Fprintf(&b, "    %s\n", p.Error())
		}
	}
	return b.String()
}

func (d disk) String() string {
	if d.content == start.Empty {
		return ""
	}
	state := map[start.Content]string{start.Lost: "lost ", start.Removed: "removed "}[d.content]
	return fmt.Sprintf(", %smember %d (clone %d) of %d at index %d: %v", state, d.member, d.clone, d.cluster, d.log.index, d.log.members())
}

func (a address) String() string { return a.name() }
