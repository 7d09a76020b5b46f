package start

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// maxFormerInstances bounds Record.Former.
const maxFormerInstances = 64

// Record is a host record: the cluster that this host has been a member of. It keeps the host from returning to old
// data and, after the loss of its data, from forming a second cluster or joining another one.
type Record struct {
	Cluster
	Peers []bootstrap.Member `json:"peers"` // the other members
	// DataDir, Instance, StartCount and PeerURLs are those of the data directory that wrote the host record. Versions
	// up to 0.3.0 do not write them.
	DataDir    string   `json:"data_dir,omitempty"`
	Instance   string   `json:"instance,omitempty"`
	StartCount uint64   `json:"start_count,omitempty"`
	PeerURLs   []string `json:"peer_urls,omitempty"`
	// Former are the instances that this host had before it joined the same cluster again, the latest last.
	Former []string `json:"former,omitempty"`
	// Empty says that the member formed its cluster without any data of the ancestors.
	Empty bool `json:"empty,omitempty"`
	// Healed has the latest times at which this host set a rolled-back directory aside.
	Healed []time.Time `json:"healed,omitempty"`

	// The remaining fields are not stored. Path is the file that stores the host record.
	Path string `json:"path,omitempty"`
	// Unused is DataDir if that still contains the member, but --data-dir names another directory.
	Unused string `json:"unused,omitempty"`
	// InUse: a member runs in DataDir, which is not --data-dir.
	InUse bool `json:"-"`
}

// mayHaveServed is false after a first start that has failed: the member began without data, and saw no leader.
func (r *Record) mayHaveServed() bool { return !r.Empty || len(r.Lineage()) > 0 }

// NextRecord returns the host record that a running member stores in the place of e.Record, or nil to keep that. A drill
// on a member's host leaves the member's record alone. So does a start from another used directory until it has had
// a leader: it may be the wrong one, and has no new writes.
func NextRecord(e Evidence, peers []bootstrap.Member, hadLeader bool) *Record {
	old := e.Record
	d := e.Dir
	next := &Record{
		Cluster: d.Cluster, Peers: peers, Empty: d.StartedEmpty,
		DataDir: d.AbsPath, Instance: d.Instance, StartCount: d.StartCount, PeerURLs: e.Settings.PeerURLs,
	}
	if old == nil {
		return next
	}

	drill := old.InUse || (d.Drill && old.Unused != "")
	usedBefore := d.Starts != copies.Current(d.Starts)
	mayBeWrong := !hadLeader && usedBefore && old.Instance != d.Instance
	if old.DataDir != d.AbsPath && (drill || mayBeWrong) {
		return nil
	}

	next.Former = old.Former
	next.Healed = old.Healed
	sameIncarnation := d.Cluster.Incarnation == "" || d.Cluster.Incarnation == old.Incarnation
	rejoined := d.Joined && old.ClusterID == d.Cluster.ClusterID && sameIncarnation
	if rejoined && old.Instance != "" && old.Instance != d.Instance {
		next.Former = append(slices.Clone(old.Former[max(0, len(old.Former)+1-maxFormerInstances):]), old.Instance)
	}
	return next
}

// lastRun returns the host record with which the member's data is compared, or nil if there is none. An empty successor
// does not count: up to 0.8.0, hosts formed one if they booted without their volumes.
func (e Evidence) lastRun() *Record {
	r := e.Record
	if r == nil || (e.NeedsBootstrap() && e.Recovery == nil) {
		return nil
	}
	if r.Empty && slices.Contains(r.Ancestors, e.Dir.Cluster.Incarnation) {
		return nil
	}
	return r
}

// leftBehind refuses a directory that the host has left for another one, as after a move or a restore. A majority
// of such directories would serve without the writes since. Unrelated clusters may share a host record.
func leftBehind(e Evidence) Step {
	r := e.lastRun()
	own := e.Dir.Cluster
	if r == nil || r.DataDir == e.Dir.AbsPath || e.switchedOnPurpose(r) {
		return Step{}
	}
	related := slices.ContainsFunc(r.Lineage(), func(id string) bool { return slices.Contains(own.Lineage(), id) })
	if !r.Is(own) && !related {
		return Step{}
	}
	return e.orKeepOldData(newProblem(WrongData, outOfDateFormat+"run from %q", e.Dir.Path, e.Settings.Name, r.DataDir).
		or(FixSettings, "if clients have used that directory, make sure that it is mounted, use --data-dir %s, "+
			"and make that setting permanent", r.DataDir)).refuse()
}

// switchedOnPurpose reports whether --data-dir differs from the recorded directory because of a move, a restore,
// a recovery or its undo, or a drill.
func (e Evidence) switchedOnPurpose(r *Record) bool {
	d := e.Dir
	switch {
	case d.KeptDir != "" && r.DataDir == d.KeptDir: // this directory's recovery was undone
		return false
	case r.Instance == "", d.Unstarted, r.DataDir == d.KeptBy:
		return true
	case r.Instance == d.Instance: // a move keeps all starts
		return d.StartCount >= r.StartCount
	}
	sameAddress := bootstrap.SpelledAlike(r.PeerURLs, e.Settings.PeerURLs) ||
		(len(d.MovedFrom) > 0 && bootstrap.SpelledAlike(r.PeerURLs, d.MovedFrom))
	return !sameAddress && !slices.Contains(r.Former, d.Instance) // such as a drill on other ports
}

// replacedCluster refuses the volume from before a restore or a recovery at the same path.
func replacedCluster(e Evidence) Step {
	r := e.lastRun()
	if r == nil || r.DataDir != e.Dir.AbsPath || !slices.Contains(r.Ancestors, e.Dir.Cluster.Incarnation) {
		return Step{}
	}
	return e.orKeepOldData(newProblem(WrongData, outOfDateFormat+"belonged to a cluster that replaced this one", e.Dir.Path, e.Settings.Name).
		or(FixSettings, "if clients have used that cluster, mount its volume")).refuse()
}

// RolledBack reports whether --data-dir is the recorded directory, but lacks its latest starts, or the host has
// joined again since.
func (e Evidence) RolledBack() bool {
	r := e.lastRun()
	d := e.Dir
	if r == nil || r.DataDir != d.AbsPath {
		return false
	}
	missesStarts := r.Instance == d.Instance && d.StartCount < r.StartCount
	return slices.Contains(r.Former, d.Instance) || missesStarts
}

// rolledBack refuses an earlier copy of the data directory at the same path, unless healRollback decides about it.
// Its member could vote twice.
func rolledBack(e Evidence) Step {
	if !e.RolledBack() || e.MayHeal() {
		return Step{}
	}
	return e.rollbackProblem().refuse()
}

func (e Evidence) rollbackProblem() Problem {
	return e.orKeepOldData(newProblem(WrongData, outOfDateFormat+"run from a later copy at the same path", e.Dir.Path, e.Settings.Name).
		or(FixSettings, "if that copy is on another volume, mount it").
		orReadmit(e, "if it is lost and the other members have a quorum"))
}

const outOfDateFormat = "--data-dir %q may be out of date: member %s has since "

func (e Evidence) orKeepOldData(p Problem) Problem {
	return p.or(ForgetCluster, "if that was only a test, or you want to give up its writes, "+
		"delete the host record %s, with this member's flags", e.Record.Path).runOnHost("reset", "--forget-cluster", "--keep-data")
}
