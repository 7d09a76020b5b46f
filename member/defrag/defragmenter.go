package defrag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// minDrainTime is how long the replaced file stays open at least. Reads that have begun end in
	// that time. A reader that still begins on a file while it is being closed has to wait for all
	// others.
	minDrainTime = time.Second
	// keepReplaced is how long the replaced file stays open for clients that still read a
	// snapshot of it. It takes space on the disk until then.
	keepReplaced = 5 * time.Minute
	// Margin is how many bytes must be free beside the second copy: the log's reserve, without
	// which members refuse writes, and room for what is written meanwhile.
	Margin = 256 << 20
	// maxWaiters bounds the callers that wait for the end of a defragmentation.
	maxWaiters = 1000
)

// pace is how fast a file is copied. After each step there is a pause of pauseFactor times as long as
// the step. The copy never exceeds rate bytes a second.
type pace struct {
	pauseFactor int
	rate        int64
}

var (
	// manualPace leaves half of a disk and of a core to others.
	manualPace = pace{pauseFactor: 1, rate: 128 << 20}
	// autoPace is for a defragmentation without a waiting caller.
	autoPace = pace{pauseFactor: 4, rate: 16 << 20}
)

// pauseAfter returns the pause after a step.
func (p pace) pauseAfter(took time.Duration, bytes int) time.Duration {
	atRate := time.Duration(float64(bytes)/float64(p.rate)*float64(time.Second)) - took
	return min(max(time.Duration(p.pauseFactor)*took, atRate), time.Second)
}

// Config describes a Defragmenter's member.
type Config struct {
	// ID is this member's id.
	ID uint64
	// Unasked makes the member defragment automatically when FreeFrom bytes are free; 0 means 64
	// MiB.
	Unasked  bool
	FreeFrom int64
	// AtStart makes it defragment at the start if at least that many bytes are free; 0 means
	// never.
	AtStart int64
	Log     zerolog.Logger

	// DiskFree returns how many bytes are free beside the state file; nil means
	// durable.Free. KeepReplaced is how long a replaced file is kept for clients that read
	// a snapshot of it; 0 means 5 minutes. Other values are for tests.
	DiskFree     func(dir string) (int64, error)
	KeepReplaced time.Duration
}

// A Defragmenter defragments the state file, one run at a time.
type Defragmenter struct {
	cfg        Config
	host       Host
	machine    *fsm.Machine
	wake       chan struct{}
	turns      turns // that this member gives as the leader
	draining   sync.WaitGroup
	copying    sync.Mutex // held by a defragmentation or a conversion
	logNoSpace sync.Once  // logs that a conversion waits for disk space

	mu      sync.Mutex
	waiters []chan error // one buffered channel per waiting caller
}

// New makes a Defragmenter for the state file of a Machine.
func New(cfg Config, host Host, machine *fsm.Machine) *Defragmenter {
	if cfg.DiskFree == nil {
		cfg.DiskFree = durable.Free
	}
	cfg.KeepReplaced = cmp.Or(cfg.KeepReplaced, keepReplaced)
	return &Defragmenter{cfg: cfg, host: host, machine: machine, wake: make(chan struct{}, 1)}
}

// Ask starts a defragmentation, and returns a channel for its outcome. A caller that asks during
// a defragmentation gets the outcome of that one. Ask returns false if too many callers wait.
func (d *Defragmenter) Ask() (done <-chan error, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.waiters) == maxWaiters {
		return nil, false
	}
	c := make(chan error, 1)
	d.waiters = append(d.waiters, c)
	wait.Signal(d.wake)
	return c, true
}

// hasWaiters reports whether a caller of Ask waits.
func (d *Defragmenter) hasWaiters() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.waiters) > 0
}

func (d *Defragmenter) notifyWaiters(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.waiters {
		w <- err
	}
	d.waiters = nil
}

// Run defragments until ctx ends: for callers of Ask, and automatically when it is worth it.
func (d *Defragmenter) Run(ctx context.Context) {
	defer d.draining.Wait()
	quiet := newScheduler(d)
	tick := time.Tick(quiet.interval)
	quiet.atStart(ctx)
	for {
		select {
		case <-d.wake:
			if d.hasWaiters() {
				d.serve(ctx, func() error { return nil })
			}
		case <-tick:
			quiet.maybeDefragment(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// serve defragments once, and reports the outcome to the waiting callers. It stops early if betweenSteps
// returns an error.
func (d *Defragmenter) serve(ctx context.Context, betweenSteps func() error) {
	old, err := d.defragment(ctx, betweenSteps)
	d.notifyWaiters(err)
	if err != nil {
		if ctx.Err() == nil {
			d.cfg.Log.Warn().Err(err).Msg("failed to defragment the database")
		}
		return
	}
	d.draining.Go(func() { d.drain(ctx, old) })
}

// drain closes the replaced file once nobody reads it any more. Only snapshots are read for
// long, and they end after Config.KeepReplaced.
func (d *Defragmenter) drain(ctx context.Context, old *fsm.Replaced) {
	wait.For(ctx, minDrainTime)
	expiry := time.AfterFunc(d.cfg.KeepReplaced, func() {
		old.EndBackups(fmt.Sprintf("the state file was defragmented %v ago, and the old one is no longer kept; try again", d.cfg.KeepReplaced))
	})
	defer expiry.Stop()
	defer context.AfterFunc(ctx, func() { old.EndBackups("this member is stopping; try again") })()
	if err := old.Close(); err != nil {
		d.cfg.Log.Warn().Err(err).Msg("failed to close the old database file after defragmentation")
	}
}

func (d *Defragmenter) defragment(ctx context.Context, betweenSteps func() error) (old *fsm.Replaced, err error) {
	d.copying.Lock()
	defer d.copying.Unlock()

	before, inUse, err := d.machine.Size()
	if err != nil {
		return nil, err
	}
	if err := d.checkFreeSpace(inUse); err != nil {
		return nil, err
	}

	d.host.Defragmenting(true)
	defer d.host.Defragmenting(false)
	start := time.Now()
	d.cfg.Log.Info().Str("path", d.machine.Path()).Int64("current-db-size-bytes", before).Int64("current-db-size-in-use-bytes", inUse).Msg("defragmenting")

	run, err := d.machine.Defragment()
	if err != nil {
		return nil, err
	}
	if err = d.copy(ctx, run, autoPace, betweenSteps); err == nil {
		old, err = run.Finish()
	}
	if err := errors.Join(err, run.Abort()); err != nil { // after Finish, Abort does nothing
		return nil, err
	}

	took := time.Since(start)
	d.host.Defragmented(took)
	after, _, err := d.machine.Size()
	d.cfg.Log.Info().Str("path", d.machine.Path()).Int64("current-db-size-bytes-diff", after-before).
		Int64("current-db-size-bytes", after).Dur("took", took).Msg("finished defragmenting directory")
	if err != nil {
		return nil, errors.Join(err, old.Close())
	}
	return old, nil
}

// copy does all steps but the last.
func (d *Defragmenter) copy(ctx context.Context, run *fsm.Defrag, backgroundPace pace, betweenSteps func() error) error {
	for unfinished := true; unfinished; {
		start := time.Now()
		copied, hasMore, err := run.Step()
		if err == nil && hasMore {
			err = betweenSteps()
		}
		if err != nil {
			return err
		}
		unfinished = hasMore

		p := backgroundPace
		if d.hasWaiters() {
			p = manualPace
		}
		if unfinished && !wait.For(ctx, p.pauseAfter(time.Since(start), copied)) {
			return ctx.Err()
		}
	}
	return nil
}

// checkFreeSpace returns an error if the disk has no room for a second copy.
func (d *Defragmenter) checkFreeSpace(inUse int64) error {
	path := d.machine.Path()
	free, err := d.cfg.DiskFree(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("free space beside %s: %w", path, err)
	}
	if need := inUse + inUse/8 + Margin; free < need {
		return fmt.Errorf("defragmenting %s copies the %d MiB of it that are in use, for which %d MiB must be free on that disk, and %d MiB are: make room, then try again",
			path, inUse>>20, need>>20, free>>20)
	}
	return nil
}
