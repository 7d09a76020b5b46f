package raftstore

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// stuckDivisor divides the election timeout. When a write to the log takes longer than that, this member
	// probes the disks of the other voters.
	stuckDivisor = 4
	// hungDivisor divides the election timeout. A write that takes less than that is never considered hung.
	hungDivisor = 2
	// hungFactor is how many times longer than the others' probes a write must take to be hung. One write can
	// need several syncs, for example to start a new file.
	hungFactor = 8
	// hungLimit is how long a write to the log may hang before the process exits, so that its supervisor notices.
	// It outlasts the pause for a volume's snapshot or migration: a member that exits during one is still
	// restarting when the next host's disk pauses.
	hungLimit = time.Minute
	// diskChecksPerTimeout is how often the running write is checked in one election timeout.
	diskChecksPerTimeout = 8
)

// diskWatch decides whether a blocked write is hung, which means that a quorum of the other voters can write
// while this member cannot. Only then does it help to stop leading or to exit. If all disks are slow or paused,
// the best that a member can do is to wait.
type diskWatch struct {
	election time.Duration

	checked   time.Time     // the last call of observe
	nextProbe time.Time     // no probe starts earlier, because probes add to the load of a slow disk
	evidence  *diskProbe    // shows that the others could write during the blocked write; nil: nothing does
	hung      time.Duration // how long the write has been hung
}

// deadline returns by when a disk that is as healthy as the probed ones has completed its write.
func (w *diskWatch) deadline(p diskProbe) time.Time {
	return p.began.Add(max(hungFactor*p.took, w.election/diskChecksPerTimeout))
}

// wantsProbe reports whether to probe the others' disks, given how long the current write has taken.
func (w *diskWatch) wantsProbe(now time.Time, stuck time.Duration) bool {
	return stuck >= w.election/stuckDivisor && !now.Before(w.nextProbe)
}

// record adds the result of a probe.
func (w *diskWatch) record(now time.Time, p diskProbe) {
	if !p.succeeded {
		w.evidence = nil
		w.nextProbe = p.began.Add(w.election)
		return
	}

	if w.evidence == nil || w.deadline(p).Before(w.deadline(*w.evidence)) {
		w.evidence = &p
	}
	w.nextProbe = now.Add(min(max(hungFactor*p.took, w.election/stuckDivisor), 2*w.election))
}

// observe is called regularly with the time that the current write has taken. It returns how long that write
// has been hung, or 0. Time in which this process was stopped does not count.
func (w *diskWatch) observe(now time.Time, stuck time.Duration) time.Duration {
	running := min(now.Sub(w.checked), w.election/2)
	w.checked = now

	if w.evidence != nil && now.Sub(w.evidence.began) > stuck {
		w.evidence = nil // it was about an earlier write
	}

	overdue := w.evidence != nil && !now.Before(w.deadline(*w.evidence))
	switch {
	case !overdue || stuck < w.election/hungDivisor:
		w.hung = 0
	case w.hung == 0:
		w.hung = w.election / hungDivisor
	default:
		w.hung += running
	}
	return w.hung
}

// Hung returns how long the write to the log in progress has been blocked although a quorum of the other voters
// can write. Unlike Stuck, it is 0 during a stall that the members share. It is also 0 if the others would
// reject writes for lack of space once this member has exited.
func (n *Node) Hung() time.Duration {
	if n.space.needed.Load() {
		return 0
	}
	return n.overdue()
}

// overdue is Hung regardless of free space, because a nearly full member can still elect another leader.
func (n *Node) overdue() time.Duration {
	hung := time.Duration(n.hungFor.Load())
	if hung == 0 || n.logs.Stuck() < n.cfg.ElectionTimeout/hungDivisor { // the write may have ended since
		return 0
	}
	return hung
}

// mayLead is the mesh's watchdog: it reports whether this member may send messages as a leader or candidate.
// Raft itself would send heartbeats forever while its disk hangs (hashicorp/raft issue 503).
func (n *Node) mayLead() bool { return n.overdue() == 0 && n.guard.err() == nil }

// monitorDisk gives up the leadership when the log's disk hangs, and ends the process after hungLimit.
func (n *Node) monitorDisk() {
	watch := diskWatch{election: n.cfg.ElectionTimeout}
	var probing chan diskProbe // nil unless a probe is running

	for range wait.Every(n.ctx, n.cfg.ElectionTimeout/diskChecksPerTimeout) {
		now := time.Now()
		stuck := n.logs.Stuck()

		select {
		case result := <-probing:
			probing = nil
			watch.record(now, result)
		default:
		}
		if probing == nil && watch.wantsProbe(now, stuck) {
			result := make(chan diskProbe, 1)
			probing = result
			n.wg.Go(func() { result <- n.probeOthers(n.ctx, kindProbeLog) })
		}

		hung := watch.observe(now, stuck)
		n.hungFor.Store(int64(hung))
		if hung > 0 {
			n.resign("its disk is not responding")
		}
		if hung >= hungLimit && !n.space.needed.Load() {
			n.exitHung(stuck)
			return
		}
	}
}

func (n *Node) exitHung(stuck time.Duration) {
	err := fmt.Errorf("a write to the log in %s has been blocked for %v: the disk is not responding; repair it, then restart this member",
		n.cfg.Dir, stuck.Round(time.Second))
	n.cfg.Log.Error().Err(err).Msg("exiting because the disk is not responding")
	if n.cfg.Fatal != nil {
		n.cfg.Fatal(err)
	}
}
