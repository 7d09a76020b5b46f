package raftstore

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// spaceLook is how often a member asks the others about their free disk space. Even a fast disk takes longer
// than that to fill the space that members keep free.
const spaceLook = 2 * time.Second

// Full reports whether a disk of this member, or of another voter that responds, is nearly full. Writes
// should then stop, because a member exits when it cannot write its log. A voter that is removed or has space
// again stops counting within two seconds.
func (n *Node) Full() bool { return n.LowSpace() || n.othersLow.Load() }

// LowSpace reports whether the disk of this member's log or state file is nearly full. It is
// cheap. Its answer is at most a second old.
func (n *Node) LowSpace() bool { return n.logs.LowSpace() || n.stateSpace.Low() }

// LowDisk returns a text about the disk that makes LowSpace true, with its free space, or "".
func (n *Node) LowDisk() string {
	dir, space := n.cfg.Dir, n.logs.Space()
	switch {
	case n.logs.LowSpace():
	case n.stateSpace.Low():
		dir, space = filepath.Dir(n.cfg.State), n.stateSpace
	default:
		return ""
	}
	return fmt.Sprintf("the disk of %s has %d bytes free, but a member needs at least %d to accept writes", dir, space.Left(), wal.LowSpaceBytes)
}

// watchState watches the disk of the state file, unless that is also the log's.
func (n *Node) watchState() {
	n.stateSpace = &wal.Space{}
	dir := filepath.Dir(n.cfg.State)
	var state, log syscall.Stat_t
	known := n.cfg.State != "" && syscall.Stat(dir, &state) == nil && syscall.Stat(n.cfg.Dir, &log) == nil
	if !known || state.Dev == log.Dev {
		return
	}
	n.stateSpace = wal.WatchSpace(dir)
}

// followSpace asks the other voters about the space on their disks until the node stops.
func (n *Node) followSpace() {
	for range wait.Every(n.ctx, spaceLook) {
		low := n.anyLow(n.otherVoters())
		if was := n.othersLow.Swap(low); low != was {
			n.cfg.Log.Warn().Bool("low", low).Msg("disk space status of another member changed")
		}
	}
}

// anyLow asks members, all at the same time, whether their disks are nearly full. It reports
// whether any is.
func (n *Node) anyLow(ids []uint64) bool {
	ctx, cancel := context.WithTimeout(n.ctx, spaceLook)
	defer cancel()
	answers := make(chan bool, len(ids))
	for _, id := range ids {
		go func() {
			l, err := n.Progress(ctx, id)
			answers <- err == nil && l.LowSpace
		}()
	}
	low := false
	for range ids {
		low = <-answers || low
	}
	return low
}
