package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

const (
	// spaceCheckInterval is how often a member asks the voters about their free disk space, and how long it waits
	// for a response.
	spaceCheckInterval = 2 * time.Second
	// busySpaceCheckInterval replaces that interval while a member receives writes. Disks of the same size fill
	// together, and writes must stop before they use up the rest.
	busySpaceCheckInterval = 250 * time.Millisecond
	// transferRetryDelay follows a failed transfer of leadership, because each attempt delays writes.
	transferRetryDelay = 10 * time.Second
)

// quorumHasSpace is the positive response to kindSpace.
var quorumHasSpace = []byte{1}

// spaceWatch is the state of monitorSpace.
type spaceWatch struct {
	full atomic.Bool   // the last result
	due  chan struct{} // requests an early check
	// needed: this member's log is hung, and the other voters with space are not a quorum.
	needed atomic.Bool
}

// Full reports whether a quorum depends on a voter whose disk is nearly full. Writes should then stop,
// because a member exits when it cannot write its log. The result is at most a few seconds old, and each call
// requests a new check.
func (n *Node) Full() bool {
	wait.Signal(n.space.due)
	if n.LowSpace() {
		if inEveryQuorum := n.isVoter() && len(n.otherVoters()) < 2; inEveryQuorum {
			return true
		}
	}
	return n.space.full.Load()
}

// LowSpace reports whether the disk of this member's log or state file is nearly full. It is
// cheap. Its answer is at most a second old.
func (n *Node) LowSpace() bool { return n.logs.LowSpace() || n.stateSpace.Low() }

// LowDisk returns a text about the disk that makes LowSpace true, with its free space, or "".
func (n *Node) LowDisk() string {
	dir := n.cfg.Dir
	space := n.logs.Space()
	switch {
	case n.logs.LowSpace():
	case n.stateSpace.Low():
		dir = filepath.Dir(n.cfg.State)
		space = n.stateSpace
	default:
		return ""
	}
	return fmt.Sprintf("the disk of %s has %d bytes free, but a member needs at least %d", dir, space.Left(), wal.LowSpaceBytes)
}

// minFreeBytes returns the free bytes on the fuller of this member's disks at the last check, and whether
// they are known. It never waits for a disk.
func (n *Node) minFreeBytes() (free int64, known bool) {
	for _, disk := range []*wal.Space{n.logs.Space(), n.stateSpace} {
		if disk.Known() && (!known || disk.Left() < free) {
			free = disk.Left()
			known = true
		}
	}
	return free, known
}

// watchStateDisk watches the disk of the state file, unless that is also the log's.
func (n *Node) watchStateDisk() {
	n.stateSpace = &wal.Space{}
	dir := filepath.Dir(n.cfg.State)
	var state, log syscall.Stat_t
	known := n.cfg.State != "" && syscall.Stat(dir, &state) == nil && syscall.Stat(n.cfg.Dir, &log) == nil
	if !known || state.Dev == log.Dev {
		return
	}
	n.stateSpace = wal.WatchSpace(dir)
}

// monitorSpace checks the disk space of the voters until the node stops. If this member leads with a
// nearly full disk, it transfers leadership.
func (n *Node) monitorSpace() {
	ticker := time.NewTicker(spaceCheckInterval)
	defer ticker.Stop()

	var wasLow bool
	var nextHandOver time.Time
	for {
		if free, known := n.minFreeBytes(); known {
			n.metrics.diskFree.Set(float64(free))
		}
		if !n.awaitSpaceCheck(ticker.C) {
			return
		}

		disk := n.LowDisk()
		low := disk != ""
		if low && !wasLow {
			n.cfg.Log.Warn().Msg(disk + "; free up disk space, because this member exits when it cannot write")
		}
		wasLow = low

		n.space.needed.Store(n.overdue() > 0 && !n.othersHaveSpace())
		count := n.countSpace(voters(n.configuration()))
		n.setFull(n.lacksSpace(count))

		// A full member may exit when it stores the next term, so the others must be a quorum.
		if low && count.enough() && time.Now().After(nextHandOver) {
			if err := n.transferLeadership(); err != nil && !errors.Is(err, ErrBadTransferee) {
				n.cfg.Log.Warn().Err(err).Msg("failed to transfer leadership to a member with free disk space; retrying")
				nextHandOver = time.Now().Add(transferRetryDelay)
			}
		}
	}
}

// awaitSpaceCheck waits until the next check is due. It returns false when the node stops.
func (n *Node) awaitSpaceCheck(tick <-chan time.Time) bool {
	if !wait.For(n.ctx, busySpaceCheckInterval) {
		return false
	}

	select {
	case <-tick:
		return true
	case <-n.space.due:
		return true
	case <-n.ctx.Done():
		return false
	}
}

func (n *Node) setFull(full bool) {
	switch was := n.space.full.Swap(full); {
	case full && !was:
		n.cfg.Log.Warn().Bool("low", true).Msg("rejecting writes: the reachable voters with free disk space are not a quorum")
	case was && !full:
		n.cfg.Log.Info().Bool("low", false).Msg("the quorum no longer depends on a nearly full disk")
	}
}

// spaceCount counts the voters, and those that have reported enough or too little disk space.
type spaceCount struct{ voters, free, low int }

// enough reports whether the voters with space are a quorum.
func (c spaceCount) enough() bool { return c.free > c.voters/2 }

// tooManyLow reports whether every quorum includes a voter without space.
func (c spaceCount) tooManyLow() bool { return c.low > 0 && c.voters-c.low <= c.voters/2 }

// othersHaveSpace reports whether the reachable voters with space are a quorum without this member.
func (n *Node) othersHaveSpace() bool { return n.countSpace(n.otherVoters()).enough() }

// countSpace asks these voters concurrently. It returns as soon as further responses cannot change the outcome.
func (n *Node) countSpace(ids []uint64) spaceCount {
	type response struct{ received, low bool }
	responses := make(chan response, len(ids))
	for _, id := range ids {
		n.wg.Go(func() {
			ctx, cancel := context.WithTimeout(n.ctx, spaceCheckInterval)
			defer cancel()
			progress, err := n.Progress(ctx, id)
			responses <- response{received: err == nil, low: progress.LowSpace}
		})
	}

	count := spaceCount{voters: len(voters(n.configuration()))}
	for range ids {
		switch r := <-responses; {
		case r.low:
			count.low++
		case r.received:
			count.free++
		}
		if count.enough() || count.tooManyLow() {
			break
		}
	}
	return count
}

// lacksSpace decides whether writes must stop.
func (n *Node) lacksSpace(count spaceCount) bool {
	switch {
	case count.enough():
		return false
	case count.tooManyLow():
		return true
	case count.free+count.low <= count.voters/2: // this member has no quorum, whatever the disks hold
		return false
	}
	return !n.leaderReportsSpace()
}

// leaderReportsSpace asks the leader, which may reach voters that this member does not.
func (n *Node) leaderReportsSpace() bool {
	leader := n.leadership().Leader
	if leader == 0 || leader == n.cfg.Self {
		return false
	}

	ctx, cancel := context.WithTimeout(n.ctx, spaceCheckInterval)
	defer cancel()
	response, err := n.cfg.Mesh.Call(ctx, leader, kindSpace, nil)
	return err == nil && bytes.Equal(response, quorumHasSpace)
}

func (n *Node) handleSpace(context.Context, uint64, []byte) ([]byte, error) {
	if n.Full() {
		return nil, nil
	}
	return quorumHasSpace, nil
}

// canTakeOver reports whether a voter responds, has all entries up to bound, and has disk space. Space is
// not required while writes are rejected, so that a damaged or departing leader can still be replaced.
func (n *Node) canTakeOver(ctx context.Context, id, bound uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout/2)
	defer cancel()
	progress, err := n.Progress(ctx, id)
	if err != nil || progress.LastIndex < bound {
		return false
	}
	return !progress.LowSpace || n.space.full.Load()
}
