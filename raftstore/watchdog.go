package raftstore

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// stuckShare divides the election timeout. When a write to the log takes longer than that,
	// this member sends no more messages as the leader, and the followers elect a new one. Raft
	// itself would send heartbeats forever (hashicorp/raft issue 503).
	stuckShare = 4
	// stuckLimit is how long a write to the log may take before the process exits. So a
	// supervisor of the process notices that the disk hangs.
	stuckLimit = 10 * time.Second
	// stuckLooks is how often the running write is checked in one election timeout.
	stuckLooks = 8
)

// mayLead is the mesh's watchdog: it reports whether this member may send messages as a leader or
// candidate.
func (n *Node) mayLead() bool {
	return n.logs.Stuck() < n.cfg.ElectionTimeout/stuckShare && n.guard.err() == nil
}

// diskHang measures how long a write hangs while this process runs. Time in which the process or
// its machine was stopped does not count, although the write was in progress.
type diskHang struct {
	last    time.Time
	gap     time.Duration // the most that counts between two checks
	counted time.Duration
}

// observe is called at each check with the time that a write has been in progress. It returns how
// much of that counts.
func (h *diskHang) observe(now time.Time, stuck time.Duration) time.Duration {
	h.counted = min(h.counted+min(now.Sub(h.last), h.gap), stuck)
	h.last = now
	return h.counted
}

// followDisk tells the other members when the log's disk hangs while this one leads. It ends the
// process if the disk hangs for longer than stuckLimit.
func (n *Node) followDisk() {
	var told Leadership
	hung := diskHang{last: time.Now(), gap: n.cfg.ElectionTimeout / 2}
	for range wait.Every(n.ctx, n.cfg.ElectionTimeout/stuckLooks) {
		stuck := n.logs.Stuck()
		if stuck >= n.cfg.ElectionTimeout/hungShare {
			if lead := n.leadership(); lead.Leader == n.cfg.Self && lead != told {
				told = lead
				n.tellHung(lead)
			}
		}
		if hung.observe(time.Now(), stuck) >= stuckLimit {
			err := fmt.Errorf("a write to the log in %s has been blocked for %v: the disk is not responding; repair it, then restart this member",
				n.cfg.Dir, stuck.Round(time.Second))
			n.cfg.Log.Error().Err(err).Msg("exiting because the disk is not responding")
			if n.cfg.Fatal != nil {
				n.cfg.Fatal(err)
			}
			return
		}
	}
}
