package start_test

import (
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// This file has the events of the model that change which files a host starts with.

// volumeEvents are like hostEvents.
var volumeEvents = []event{
	{"snapshot the volume of", (*world).snapshotVolume},
	{"roll back", (*world).rollBack},
	{"move the directory of", (*world).moveDirectory},
	{"pass the old directory to", mistakeEvent(oldDirectory)},
	{"pass another member's directory to", mistakeEvent(swappedDirectory)},
	{"put a foreign database on", mistakeEvent(wrongDatabase)},
	{"put a foreign log on", mistakeEvent(wrongLog)},
	{"restore a single-member snapshot on", mistakeEvent(restoredAlone)},
	{"restore without --wal-dir on", mistakeEvent(restoredWithoutLog)},
	{"remove the member of", (*world).removeMember},
	{"reuse a host of a deleted cluster as", (*world).reuseHost},
	{"start a second cluster on", (*world).shareHost},
}

// A mistake makes a host start with other files than its own. Those are intact, and the operator can return to them.
type mistake uint8

const (
	oldDirectory mistake = iota + 1
	swappedDirectory
	wrongDatabase
	wrongLog
	restoredAlone
	restoredWithoutLog
)

func mistakeEvent(m mistake) func(*world, *host) {
	return func(w *world, h *host) {
		switch {
		case !w.hasCurrentData(h), h.disk.peers() == 0:
		case m == oldDirectory && (h.disk.path == 0 || h.disk.starts == 0): // this member has none
		case m == swappedDirectory && !h.hasLeader:
		default:
			h.mistake = m
			h.restart()
		}
	}
}

// applyMistake replaces the facts about a host's own files.
func (w *world) applyMistake(h *host, e *start.Evidence) {
	d := &e.Dir

	switch h.mistake {
	case oldDirectory:
		d.AbsPath = text(h.disk.path - 1)
		d.StartCount--
	case swappedDirectory:
		owner := d.Peers[0]
		own := memberSlot{member: h.disk.member, addr: h.addr, started: true}
		d.Member, d.Name, d.MovedFrom, d.Peers[0] = owner.ID, "other", owner.PeerURLs, own.asMember()
		d.Instance = "other"
		d.Log.Owner = "other"
	case wrongDatabase:
		d.Database.Incarnation = "other"
	case wrongLog:
		d.Log.Owner = "other"
	case restoredAlone, restoredWithoutLog:
		*d = start.Directory{
			Content: start.Restored, Cluster: start.Cluster{Ancestors: d.Cluster.Lineage()}, Log: start.Log{New: true},
			History: start.History{AbsPath: "restored", Instance: "restored", Unstarted: true},
		}
		if h.mistake == restoredWithoutLog {
			d.Log.External = true
			d.Log.PreviousPath = "restored/member/wal"
		}
	}
}

// hasCurrentData reports whether a host starts with the data that has written its record.
func (w *world) hasCurrentData(h *host) bool {
	intact := w.hasData(h) && h.disk.log.identified && h.mistake == 0
	return intact && h.record.describes(h.disk)
}

// snapshotVolume copies a volume from before the member's last start. No record can reveal a later copy.
func (w *world) snapshotVolume(h *host) {
	if w.hasCurrentData(h) {
		h.snapshot = h.disk
		h.record.knowsSnapshot = false
		h.disk.starts++
		w.saveRecord(h)
	}
}

// rollBack replaces a volume with its snapshot, or else with a recent one. The later data is lost.
func (w *world) rollBack(h *host) {
	if !w.hasCurrentData(h) {
		return
	}
	if h.snapshot == (disk{}) {
		w.snapshotVolume(h)
	}
	h.disk = h.snapshot
	h.ticket = ticket{}
	h.disk.outdated = true
	h.restart()
}

// moveDirectory copies the data directory to a new --data-dir.
func (w *world) moveDirectory(h *host) {
	if w.hasCurrentData(h) {
		h.disk.path++
		h.disk.starts++
		h.snapshot = disk{}
		h.restart()
	}
}

// forgetCluster removes a host record. Nothing can reveal its old copies then, so the model drops them.
func (h *host) forgetCluster() {
	h.record = record{}
	h.snapshot = disk{}
	h.disk.outdated = false
	if h.mistake == oldDirectory {
		h.mistake = 0
	}
}

// removeMember is conclave member remove, which leaves the host with data that it must not use again.
func (w *world) removeMember(h *host) {
	if !h.hasLeader || h.disk.peers() == 0 {
		return
	}
	log := h.disk.log
	*log.slotOf(h.disk.member) = memberSlot{}
	w.commit(h.disk.cluster, log)
	h.disk.content = start.Removed
	h.restart()
}

// reuseHost replaces a machine with one that was reset, and still has the record of a deleted cluster.
func (w *world) reuseHost(h *host) {
	*h = host{addr: h.addr, phase: booting, restore: h.restore, tickets: h.tickets}
	h.record = record{cluster: w.addCluster(cluster{id: 1}), identified: true}
}

// shareHost starts the only founder of a second cluster beside a member, on other ports. That must work with its own
// directory for the host key, and be refused with the member's. Either way, the member is not affected.
func (w *world) shareHost(h *host) {
	if !w.hasCurrentData(h) {
		return
	}

	e := w.local(&host{addr: maxAddress})
	e.Settings.NeedsConsent = false
	e.Discovery.URLs = e.Settings.PeerURLs
	if start.Decide(e).Action != start.Form {
		w.violate(needlessStep)
	}

	e.Record = w.recordOf(h)
	e.Record.Unused = e.Record.DataDir
	e.Record.InUse = h.phase == running
	p := start.Decide(e).Problem
	if p.Cause != start.WrongData || p.Remedies[0].Fix != start.FixSettings {
		w.violate(sharedRecord)
	}
}

// saveRecord is host.Host.SaveMembership.
func (w *world) saveRecord(h *host) {
	d := h.disk
	if !h.record.describes(d) { // otherwise only the peers can change, and this saves time
		next := start.NextRecord(w.inspect(h), nil, h.hasLeader)
		if next == nil {
			return
		}
		h.record = record{
			cluster: d.cluster, member: d.member, path: d.path, starts: uint8(next.StartCount),
			knowsSnapshot: slices.Contains(next.Former, instanceOf(h.snapshot.cluster, h.snapshot.member)),
		}
	}
	h.record.identified = d.log.identified
	h.record.peers = d.peers()
}

func (r record) describes(d disk) bool {
	return r.cluster == d.cluster && r.member == d.member && r.path == d.path && r.starts == d.starts
}

// instanceOf returns the instance ID of a member's directory.
func instanceOf(c clusterRef, member uint8) string { return text(c) + "/" + text(member) }

// heal is the daemon's setRollbackAside.
func (w *world) heal(h *host) {
	w.checkHealing(h)
	h.wipeData()
	h.ticket.joining = true
}

// leaderView models the daemon's leaderView. Any member that has a leader can stand in for the leader.
func (w *world) leaderView(leader *host, member uint8, c start.Commit) *start.LeaderView {
	s := leader.disk.log.slotOf(member)
	return &start.LeaderView{
		Quorum: true, Connected: s != nil && w.follower(leader, *s) != nil, HasCommitted: uint64(leader.disk.log.index) >= c.Index,
	}
}

// fixFiles is apply for a host whose files were refused.
func (w *world) fixFiles(h *host, fix start.Fix) {
	othersMayReturn := w.any(func(p *host) bool { return p.phase == off || p.mistake != 0 })
	switch {
	case h.mistake != 0:
		// Setting a restored directory aside leaves the host with its own.
		if fix == start.FixSettings || (fix == start.SetAside && h.mistake == restoredAlone) {
			h.mistake = 0
		}
	case fix == start.SetAside && w.leader() != nil:
		w.setAside(h)
	case fix == start.ForgetCluster && !othersMayReturn:
		h.forgetCluster()
	}
}
