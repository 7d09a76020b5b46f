package raftstore

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// ErrDiverged means that a leader lacks entries that this member has committed. Raft rules that out
// unless members lose data, for example by starting from an older copy of their disks. The member
// stops, keeps its data, and does not start with it again.
var ErrDiverged = errors.New("raftstore: this member's log has diverged from the leader's")

// keyDiverged is the key in the stable store of a divergence.
var keyDiverged = []byte("Diverged")

// divergence records why a member stopped.
type divergence struct {
	// Committed is the index up to which the member's own log is committed.
	Committed uint64 `json:"committed"`
	Cause     string `json:"cause"`
}

func readDivergence(logs *wal.Log) (*divergence, error) {
	raw, err := logs.Get(keyDiverged)
	if err != nil || len(raw) == 0 {
		return nil, err
	}
	d := &divergence{}
	if err := json.Unmarshal(raw, d); err != nil {
		return nil, fmt.Errorf("read the record of a diverged log: %w", err)
	}
	return d, nil
}

// explain returns the error for the operator. state is the path of the state file.
func (d *divergence) explain(state string) error {
	return fmt.Errorf("%w: %s. Members were probably started from older copies of their data, such as VM snapshots. "+
		"Do not delete this data directory: it may hold the only copy of acknowledged writes. "+
		"To save them, copy the directory and run `conclave snapshot diff %s --values --endpoints URL`, which prints the keys that differ from the cluster. "+
		"The cluster has also lost the revocations, evictions and changes of users from that period: repeat them. "+
		"To rejoin, run `conclave member readmit NAME` on the cluster (or `conclave member add NAME --peer-urls=URL` if it does not list this host, as after a recovery), "+
		"run `conclave reset` on this host, and start with the flags that the first command prints (--initial-cluster-state existing). "+
		"If a majority has stopped with this error, stop all members and run `conclave recover` on the one whose data you keep",
		ErrDiverged, d.Cause, cmp.Or(state, "DATA_DIR/member/snap/db"))
}

// commitGuard stops the member before a leader replaces, or builds on, a committed entry that the
// leader does not have. The library trusts every leader. A nil commitGuard checks nothing.
//
// The checks cannot fail while Raft's assumptions hold: a leader whose term is not older than this
// member's has every entry that this member knows to be committed.
type commitGuard struct {
	node *Node
	// floor is the commit index of the previous instance of raft. A new one starts at 0.
	floor    atomic.Uint64
	diverged atomic.Pointer[divergence]
}

// index returns the newest index that this member knows to be committed. It never decreases.
func (g *commitGuard) index() uint64 {
	n := g.node
	return max(n.CommitIndex(), n.cfg.Machine.Applied(), g.floor.Load())
}

// newest returns the newest committed entry. Its term is 0 if there is none, and briefly during an
// install.
func (g *commitGuard) newest() termSpan {
	index := g.index()
	if synced, term := g.node.cfg.Machine.Synced().Position(); synced == index {
		return entrySpan(index, term)
	}
	return entrySpan(index, termAt(g.node.logs, index))
}

// err returns the reason if the member has diverged, otherwise nil.
func (g *commitGuard) err() error {
	if g == nil {
		return nil
	}
	if d := g.diverged.Load(); d != nil {
		return d.explain(g.node.cfg.State)
	}
	return nil
}

// halt stops the member, durably, and returns the reason.
func (g *commitGuard) halt(format string, args ...any) error {
	n := g.node
	d := &divergence{Committed: g.index(), Cause: fmt.Sprintf(format, args...)}
	if !g.diverged.CompareAndSwap(nil, d) {
		return g.err()
	}
	raw, err := json.Marshal(d)
	if err == nil {
		err = n.logs.Set(keyDiverged, raw)
	}
	err = errors.Join(g.err(), err)
	n.cfg.Log.Error().Str("cause", d.Cause).Uint64("commit-index", d.Committed).Msg("stopping: the log has diverged from the leader's")
	if n.cfg.Fatal != nil {
		n.cfg.Fatal(err)
	}
	return err
}

// compare halts the member if a leader's entries cannot be in one log with its committed ones.
func (g *commitGuard) compare(leader []byte, own, theirs termSpan) error {
	switch {
	case !own.conflicts(theirs):
		return nil
	case own.Term == theirs.Term:
		return g.halt("leader %s has entries from another election for term %d", leader, own.Term)
	}
	return g.halt("this member has committed entry %d in term %d, but leader %s has entry %d in term %d",
		own.Last, own.Term, leader, theirs.Last, theirs.Term)
}

// checkAppend checks an append before raft receives it. prevTime is when the entry at PrevLogEntry
// was appended, 0 if the leader does not say.
func (g *commitGuard) checkAppend(a *raft.AppendEntriesRequest, prevTime int64) error {
	if g == nil || (a.PrevLogEntry == 0 && len(a.Entries) == 0) {
		return nil
	}

	own := g.newest() // before the term, which is then at least the one in which own was committed
	if a.Term < max(g.node.Term(), own.Term) {
		return nil // raft rejects a former leader
	}

	check := func(index, term uint64, appended int64) error {
		// Raft assumes that entries with equal index and term are the same entry.
		if appended != 0 && differentTimes(appended, g.appendedAt(index, term)) {
			return g.halt("leader %s has a different entry %d in term %d", a.ID, index, term)
		}
		return g.compare(a.ID, own, entrySpan(index, term))
	}

	err := check(a.PrevLogEntry, a.PrevLogTerm, prevTime)
	for _, e := range a.Entries {
		if err == nil {
			err = check(e.Index, e.Term, unixNanos(e.AppendedAt))
		}
	}
	return err
}

// checkSnapshot checks that a snapshot with the given history continues this member's committed
// entries. Nothing is known about entries that the leader's history does not cover.
func (g *commitGuard) checkSnapshot(req *raft.InstallSnapshotRequest, theirs termHistory) error {
	newest := g.newest()
	if err := g.err(); err != nil || req.Term < g.node.Term() {
		return err
	}
	own, err := readHistory(g.node.logs, newest.Last)
	if err != nil {
		return err
	}
	for _, a := range append(termHistory{newest}, own...) {
		for _, b := range theirs {
			if err := g.compare(req.ID, a, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// lacksCommitted reports whether a candidate whose log ends at an index lacks a committed entry. Raft
// would vote for it if its last term is newer, and the new leader would then stop this member.
func (g *commitGuard) lacksCommitted(last uint64) bool { return g != nil && last < g.index() }

// appendedAt returns when an entry was appended, in Unix nanoseconds. It returns 0 if the log does
// not have the entry.
func (g *commitGuard) appendedAt(index, term uint64) int64 {
	if g == nil || index == 0 {
		return 0
	}
	var e raft.Log
	if g.node.logs.GetLog(index, &e) != nil || e.Term != term {
		return 0
	}
	return unixNanos(e.AppendedAt)
}

// history returns the history up to a committed entry.
func (g *commitGuard) history(committed uint64) (termHistory, error) {
	if g == nil {
		return nil, nil
	}
	return readHistory(g.node.logs, committed)
}

// guardedLog is the log of an instance of raft, which removes only entries that conflict with the
// leader's. It refuses to remove committed ones.
type guardedLog struct {
	*wal.Log
	guard *commitGuard
}

// DeleteRange removes entries that are not committed.
func (l guardedLog) DeleteRange(lo, hi uint64) error {
	if committed := l.guard.index(); lo <= committed {
		return l.guard.halt("this member has committed the entries up to %d, but the leader replaces them from %d on", committed, lo)
	}
	return l.Log.DeleteRange(lo, hi)
}

// failIfDiverged returns an error if the member has diverged. It first applies the remaining
// committed entries, so that the state file has all of them once the Machine is closed. Raft must
// not be running.
func (n *Node) failIfDiverged() error {
	d, err := readDivergence(n.logs)
	if d == nil {
		return err
	}
	return errors.Join(d.explain(n.cfg.State), n.applyUpTo(d.Committed))
}

// applyUpTo applies the entries up to a committed one while raft is not running.
func (n *Node) applyUpTo(committed uint64) error {
	first := max(n.cfg.Machine.Applied()+1, n.logs.Begin())
	return newReplayer(n.cfg.Machine, n.logs, n.members.commit, n.cfg.Log).run(first, committed)
}
