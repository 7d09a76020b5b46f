package member

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// commitInterval is how long after the first change a commit begins, so that one
	// transaction writes all changes in between. Steady writes extend it: see awaitTurn.
	commitInterval = 100 * time.Millisecond
	// commitHangTimeout is how long one commit may hang before the process exits, so that its supervisor notices
	// the hanging disk. A healthy disk can take half as long while the kernel writes gigabytes of other
	// files. The log has its own, shorter limit.
	commitHangTimeout = time.Minute
	// maxBacklog is the first of three limits for applied changes that are not in the state file yet. Above
	// 128 MiB, the heaviest writers wait. At 192 MiB all writers do (proposalHost.DiskRoom). At 256 MiB the
	// Machine makes applying wait for the disk. All three shrink with the memory limit.
	maxBacklog = 128 << 20
)

// A committer writes applied changes to the state file in the background, with the log position in the same
// transaction. The log has already made them durable, and a restart replays it from that position. The
// committer sleeps while there is nothing to write.
type committer struct {
	m *Member

	work        chan struct{} // something is to be written
	full        chan struct{} // so many changes wait that a commit is due
	hangTimeout time.Duration // commitHangTimeout, less in tests
	write       func() error  // the Machine's Commit

	pace      prunePace
	lastNanos atomic.Int64 // by the last commit, in nanoseconds

	mu        sync.Mutex
	committed chan struct{} // closed after the next commit
}

func newCommitter(m *Member) *committer {
	return &committer{
		m: m, work: make(chan struct{}, 1), full: make(chan struct{}, 1),
		hangTimeout: commitHangTimeout, write: m.machine.Commit, committed: make(chan struct{}),
	}
}

// kick is called after each publication; it never blocks.
func (c *committer) kick() {
	wait.Signal(c.work)
	if _, due := c.m.machine.Pending(); due {
		wait.Signal(c.full)
	}
}

// flush begins a commit at once.
func (c *committer) flush() {
	wait.Signal(c.full)
	wait.Signal(c.work)
}

// run commits until the member stops. Closing the Machine commits the rest.
func (c *committer) run() {
	wait.Signal(c.work) // for what was replayed
	pause := commitInterval
	clusterChanged := c.m.Changed()

	for {
		select {
		case <-c.work:
		case <-c.m.ctx.Done():
			return
		}

		if !c.awaitTurn(pause, clusterChanged) {
			return
		}
		clusterChanged = c.m.Changed()

		start := time.Now()
		removed := uint64(0)
		more := false
		if !c.m.prunesSeparately() {
			removed, more = c.m.prune(c.pace.next(c.m.machine.Backlog()))
		}
		if err := c.commit(); err != nil {
			c.m.cfg.Fatal(err)
			return
		}
		c.notifyCommitted()
		c.pace.committed(removed, c.m.machine.LastChanged())

		pause = commitInterval
		if more { // pruning uses at most half of the time
			pause = min(time.Since(start), commitInterval)
			wait.Signal(c.work)
		}
	}
}

// commit writes what was applied.
func (c *committer) commit() error {
	// The backlog includes what another goroutine is committing. write waits for that, too.
	if c.m.machine.Backlog() == 0 {
		return nil
	}
	if c.lowSpace() {
		c.m.machine.EndBackups("the disk of this member is nearly full, and snapshots keep space")
	}

	writing, done := context.WithCancel(context.Background())
	defer done()
	slow := time.AfterFunc(c.hangTimeout/2, func() { c.exitIfHung(writing) })
	defer slow.Stop()

	start := time.Now()
	err := c.write()
	took := time.Since(start)
	c.lastNanos.Store(int64(took))
	c.m.metrics.countCommit(took, c.m.machine.LastCommit())
	if err == nil {
		c.m.compactions.committed(took)
	}
	return err
}

// exitIfHung ends the process if a slow commit, which cannot be canceled, stays blocked although the other
// members can write. It waits out a stall that they share. writing is canceled when the commit returns.
func (c *committer) exitIfHung(writing context.Context) {
	othersCanCommit := func() bool { return c.m.started.Load() && c.m.node.OthersCanCommit(writing) }

	// Exit only if the others could commit at two consecutive checks.
	for couldBefore := othersCanCommit(); wait.For(writing, c.hangTimeout/2); {
		canNow := othersCanCommit()
		if couldBefore && canNow {
			c.m.cfg.Fatal(fmt.Errorf("a write to the state file %s has been blocked for %v: the disk is not responding; repair it, then restart this member", c.m.machine.Path(), c.hangTimeout))
			return
		}
		couldBefore = canNow
	}
}

// lowSpace reports whether the disk is nearly full.
func (c *committer) lowSpace() bool { return c.m.started.Load() && c.m.node.LowSpace() }

// lastDuration returns how long the last commit took.
func (c *committer) lastDuration() time.Duration { return time.Duration(c.lastNanos.Load()) }

func (c *committer) notifyCommitted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.committed)
	c.committed = make(chan struct{})
}

// await waits until a condition on the state file holds. Errors: ErrStopped, that of ctx.
func (c *committer) await(ctx context.Context, holds func() bool) error {
	for {
		c.mu.Lock()
		committed := c.committed
		c.mu.Unlock()
		if holds() {
			return nil
		}
		select {
		case <-committed:
		case <-ctx.Done():
			return contextError(ctx)
		case <-c.m.ctx.Done():
			return ErrStopped
		}
	}
}
