package start_test

import (
	"slices"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// This file builds the Evidence of a host in the model, as packages host, join, daemon and recovery do.

// peerURLs has the peer URLs of each address. They do not parse, which makes bootstrap.SameURL fast.
var peerURLs = func() (all [maxAddress + 1][]string) {
	for a := range all {
		all[a] = []string{":" + address(a).name()}
	}
	return all
}()

func (a address) urls() []string   { return peerURLs[a] }
func (a address) name() string     { return " abcdefghijkl"[a : a+1] }
func addressOf(url string) address { return address(url[1] - 'a' + 1) }
func text[T ~uint8](n T) string    { return strconv.Itoa(int(n)) }

func addressesOf(urls []string) (all set) {
	for _, u := range urls {
		all |= setOf(addressOf(u))
	}
	return all
}

func (c clusterRef) createdAt() time.Time { return time.Unix(int64(c)*60, 0) }

// local models host.Host.Evidence.
func (w *world) local(h *host) start.Evidence {
	d := h.disk
	e := start.Evidence{
		Settings: start.Settings{
			Name: h.addr.name(), PeerURLs: h.addr.urls(), Existing: h.onlyJoins(), Restore: h.restores(), Request: w.requestOf(h),
			NeedsConsent: w.autopilot, Autopilot: w.readmits(), CanRejoin: w.readmits(),
			Timeout: time.Minute, NoPeerTimeout: time.Minute, ElectionTimeout: time.Second,
		},
		Dir: start.Directory{Content: d.content},
	}
	if d.content == start.Empty {
		return e
	}

	e.Dir.Cluster = w.identity(d.cluster, d.log.identified)
	e.Dir.Member = uint64(d.member)
	e.Dir.Starts = text(d.clone)
	e.Dir.Copies = d.log.copies()
	e.Dir.Peers = slices.DeleteFunc(d.log.members(), func(m bootstrap.Member) bool { return m.ID == e.Dir.Member })

	if d.successor != 0 {
		e.Dir.SupersededFile = "superseded"
	}
	if d.addr != h.addr {
		e.Dir.MovedFrom = d.addr.urls()
	}
	if w.autopilot {
		e.Dir.Discovery = "discovery-exec"
	}
	return e
}

// inspect models host.Host.Inspect.
func (w *world) inspect(h *host) start.Evidence {
	e := w.local(h)
	d := h.disk
	e.Record = w.recordOf(h)
	if d.content == start.Empty {
		return e
	}

	e.Settings.NameSet = true
	e.Dir.Name = d.addr.name()
	e.Dir.History = start.History{
		AbsPath: text(d.path), Instance: instanceOf(d.cluster, d.member), StartCount: uint64(d.starts), Joined: d.member > maxAddress,
	}

	if d.content == start.Member {
		e.Dir.Database = start.Database{Known: true, Incarnation: e.Dir.Cluster.Incarnation, ListsMember: true}
		e.Dir.Log.Owner = e.Dir.Instance
	}
	if d.rejected {
		e.Dir.RejectedAs = e.Dir.Starts
	}

	w.applyMistake(h, &e)
	return e
}

// asCandidate models join.Candidate.round.
func (w *world) asCandidate(h *host) start.Evidence {
	e := w.local(h)
	e.Dir.Peers = nil
	e.Dir.MovedFrom = nil
	e.Record = w.recordOf(h)
	e.Discovery = w.discovery()
	e.Ticket = w.status(h)
	e.Discovery.Plan = bootstrap.Plan{Self: uint64(h.addr), ClusterID: uint64(w.founders())}
	if w.token != 0 {
		w.readToken(h, &e.Discovery)
	}
	// The answers of one round add to the targets of the next.
	for w.queryPeers(&e, 0); len(e.Targets()) > len(e.Peers); {
		w.queryPeers(&e, 0)
	}

	for i, p := range e.Peers {
		if j := slices.IndexFunc(p.Members, func(m bootstrap.Member) bool { return addressOf(m.PeerURLs[0]) == h.addr }); j >= 0 {
			e.Peers[i].ListedAs = p.Members[j]
		}
	}

	if h.phase != founding { // a founder keeps the traces with which it has begun
		e.Traces = w.traces(h)
	}
	return e
}

// traces models join.Candidate.gatherTraces.
func (w *world) traces(h *host) start.Traces {
	t := start.Traces{Forgotten: h.mayForm}
	if w.oldSecret {
		t.SecretAge = 40 * 24 * time.Hour
	}
	if w.backsUp && w.backup != 0 {
		t.Backup = "backup"
	}
	return t
}

// asResuming models host.Host.PrepareResume, or the daemon's attempt.heal. An ordinary restart queries no peers.
func (w *world) asResuming(h *host, e start.Evidence) start.Evidence {
	switch {
	case e.MayHeal():
		e.Discovery = w.discovery()
		e.Rollback.Committed = &start.Commit{Index: uint64(h.disk.log.index)}
	case h.mistake == restoredAlone:
		e.Discovery = w.discovery()
		e.Discovery.Differs = true
	case h.disk.rejected:
		e.Discovery = w.discovery()
	case len(e.Dir.MovedFrom) == 0:
		return e
	}
	w.queryPeers(&e, h.disk.member)
	return e
}

// asRunning is the evidence of the daemon's watcher.
func (w *world) asRunning(h *host) start.Evidence {
	e := w.local(h)
	e.Running = &start.Running{Ready: h.ready, HasLeader: h.hasLeader, QuorumAt: h.disk.quorumAt.createdAt().Add(time.Second)}
	if w.autopilot {
		e.Discovery = w.discovery()
	} else if h.disk.peers() != 0 && w.token == 0 {
		e.Settings.InitialPeers = w.discovery().URLs
	}

	for _, s := range h.disk.log.slots {
		switch p := w.at(s.addr); {
		case p == nil || p.phase != running:
		case p.disk.cluster != h.disk.cluster:
			if s.member != h.disk.member { // a member does not dial its own former address
				e.Running.ClusterMismatches = append(e.Running.ClusterMismatches, s.addr.name())
			}
		case h.hasLeader && s.voter:
			e.Running.Voters = append(e.Running.Voters, s.asMember())
		}
	}

	w.queryPeers(&e, h.disk.member)
	return e
}

// asRecovering is the evidence of conclave recover, with or without the discovery flag.
func (w *world) asRecovering(h *host, withFlag bool) start.Evidence {
	e := w.inspect(h)
	e.Dir.MovedFrom = nil
	e.Recovery = &start.Recovery{Log: start.Position{Index: uint64(h.disk.log.index)}, Voters: make([][]bootstrap.Member, 1)}
	for _, s := range h.disk.log.slots {
		if s.voter {
			e.Recovery.Voters[0] = append(e.Recovery.Voters[0], s.asMember())
		}
	}

	if w.autopilot && withFlag {
		e.Discovery = w.discovery()
	}
	w.queryPeers(&e, h.disk.member)

	for _, p := range e.Peers {
		if p.Phase == formation.Member && p.Is(e.Dir.Cluster) && !p.Founding {
			position := start.Position{Index: uint64(w.at(addressOf(p.URL)).disk.log.index)}
			e.Recovery.Survivors = append(e.Recovery.Survivors, start.Survivor{Member: p.Member, URL: p.URL, Identified: true, Log: position})
		}
	}
	return e
}

func (w *world) discovery() start.Discovery {
	d := start.Discovery{Flag: "--discovery-exec"}
	for _, a := range w.listed.addresses() {
		d.URLs = append(d.URLs, a.urls()...)
	}
	return d
}

// queryPeers fills e.Peers with the response of each target. requester is the host's member ID, or 0 if it has none.
func (w *world) queryPeers(e *start.Evidence, requester uint8) {
	urls := e.Targets()
	e.Peers = make([]start.Peer, len(urls))

	for i, u := range urls {
		p := &e.Peers[i]
		p.URL = u
		p.SilentFor = time.Hour
		switch h := w.at(addressOf(u)); {
		case h == nil || h.phase == off:
		case h.phase == running:
			p.Reach = start.Responding
			p.Answer = w.memberAnswer(h)
			sameIncarnation := e.Dir.Cluster.Incarnation == "" || e.Dir.Cluster.Incarnation == p.Incarnation
			p.Removed = h.disk.log.removed(requester) && sameIncarnation
			if c := e.Rollback.Committed; c != nil && h.hasLeader {
				p.Leader = w.leaderView(h, requester, *c)
			}
		case h.phase == founding:
			p.Reach = start.Responding
			p.Answer = w.founderAnswer(h)
		case h.listens:
			p.Reach = start.Responding
			p.Answer = start.Answer{Status: w.status(h), Record: w.recordOf(h)}
			if h.objects {
				p.Objection = "traces"
			}
		default:
			p.Reach = start.ConnRefused
		}
	}
}

// memberAnswer and founderAnswer model the daemon's handleHostStatus.
func (w *world) memberAnswer(h *host) start.Answer {
	d := h.disk
	a := start.Answer{
		Status: h.memberStatus(), Cluster: w.identity(d.cluster, d.log.identified), Member: uint64(d.member), Members: d.log.members(),
		HasRun: true, Serving: h.hasLeader, QuorumAt: d.quorumAt.createdAt().Add(time.Second), Starts: text(d.clone), Copies: d.log.copies(),
	}
	for _, c := range w.clusters[d.cluster].recovered.addresses() {
		a.Recovered.From = append(a.Recovered.From, uint64(w.clusters[c].id))
		a.Recovered.At = d.cluster.createdAt().Format(time.RFC3339)
	}
	return a
}

func (w *world) founderAnswer(h *host) start.Answer {
	log := firstLog(h.founders)
	return start.Answer{
		Status: h.memberStatus(), Cluster: start.Cluster{ClusterID: uint64(h.founders)}, Member: uint64(h.addr),
		Members: log.members(), Founding: true, Record: w.recordOf(h),
	}
}

func (h *host) memberStatus() formation.Status {
	if h.ticket.consent == (plan{}) {
		return formation.Status{Phase: formation.Member}
	}
	return formation.Status{Phase: formation.Member, Ticket: h.ticket.toTicket(), Plan: h.ticket.consent.toPlan(), Consented: true}
}

func (w *world) status(h *host) formation.Status {
	r := formation.Record{Ticket: h.ticket.toTicket(), Consent: h.ticket.consent.toPlan(), Joining: h.ticket.joining || h.onlyJoins()}
	return r.Status(clusterSize, h.proposal.toPlan())
}

func (w *world) identity(c clusterRef, identified bool) start.Cluster {
	id := start.Cluster{ClusterID: uint64(w.clusters[c].id)}
	if identified {
		id.Incarnation = text(c)
	}
	for _, ancestor := range w.clusters[c].ancestors.addresses() {
		id.Ancestors = append(id.Ancestors, text(ancestor))
	}
	return id
}

func (w *world) requestOf(h *host) *start.Request {
	if h.request.state == noRequest {
		return nil
	}
	r := &start.Request{Withdrawn: h.request.state == requestWithdrawn}
	for _, c := range h.request.replaces.addresses() {
		r.Replaces = append(r.Replaces, w.identity(clusterRef(c), true))
	}
	return r
}

func (w *world) recordOf(h *host) *start.Record {
	if h.record.cluster == 0 {
		return nil
	}
	r := &start.Record{Cluster: w.identity(h.record.cluster, h.record.identified), Path: "membership.json"}
	r.Empty = len(r.Lineage()) == 0 // the model does not store it, and needs it only before the first leader
	r.DataDir = text(h.record.path)
	r.Instance = instanceOf(h.record.cluster, h.record.member)
	r.StartCount = uint64(h.record.starts)
	if h.record.knowsSnapshot {
		r.Former = []string{instanceOf(h.snapshot.cluster, h.snapshot.member)}
	}
	for _, a := range h.record.peers.addresses() {
		r.Peers = append(r.Peers, bootstrap.Member{PeerURLs: a.urls()})
	}
	return r
}

func (s memberSlot) asMember() bootstrap.Member {
	m := bootstrap.Member{ID: uint64(s.member), PeerURLs: s.addr.urls()}
	if s.started {
		m.Name = s.addr.name()
	}
	return m
}

func (r *replica) members() []bootstrap.Member {
	all := make([]bootstrap.Member, 0, clusterSize)
	for _, s := range r.slots {
		if s.member != 0 {
			all = append(all, s.asMember())
		}
	}
	return all
}

func (r *replica) copies() (all []copies.Rejection) {
	for _, x := range r.rejected {
		if x.member != 0 {
			all = append(all, copies.Rejection{Member: uint64(x.member), Copy: text(x.clone), Original: text(x.original)})
		}
	}
	return all
}

func (t ticketID) toTicket() formation.Ticket {
	return formation.Ticket{Instance: text(t.instance), Round: uint64(t.round), Name: t.addr.name(), PeerURLs: t.addr.urls()}
}

func (p plan) toPlan() (all formation.Plan) {
	for _, t := range p {
		if t.addr != 0 {
			all = append(all, t.toTicket())
		}
	}
	return all
}

func planOf(tickets formation.Plan) (p plan) {
	for i, t := range tickets {
		instance, _ := strconv.Atoi(t.Instance)
		p[i] = ticketID{uint8(instance), uint8(t.Round), addressOf(t.PeerURLs[0])}
	}
	return p
}
