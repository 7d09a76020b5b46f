package audit

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// anchorer stores the head of a log in the cluster at intervals.
type anchorer struct {
	log      *Log
	anchor   func(context.Context, Head) error
	interval time.Duration
	trigger  chan struct{} // requests an anchor before the next tick
	seq      atomic.Uint64 // of the newest anchor
	failed   bool          // a failure was logged since the last success

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func (a *anchorer) start(l *Log, o Options) {
	a.log = l
	a.anchor = o.Anchor
	a.interval = cmp.Or(o.AnchorEvery, DefaultAnchorEvery)
	a.trigger = make(chan struct{}, 1)
	a.seq.Store(o.Anchored.Seq)

	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.wg.Go(func() { a.run(ctx) })
}

func (a *anchorer) run(ctx context.Context) {
	tick := time.Tick(a.interval)
	for {
		select {
		case <-tick:
		case <-a.trigger:
		case <-ctx.Done():
			return
		}
		a.anchorHead(ctx)
	}
}

// stop makes a last anchor, and stops.
func (a *anchorer) stop(ctx context.Context) {
	a.cancel()
	a.wg.Wait()
	a.anchorHead(ctx)
}

// anchorHead anchors the head, if it has no anchor yet. It syncs the output first, because otherwise a crash could
// look like a truncation.
func (a *anchorer) anchorHead(ctx context.Context) {
	head := *a.log.head.Load()
	if head.Seq <= a.seq.Load() || a.anchor == nil {
		return
	}

	err := a.sync(ctx)
	if err == nil {
		err = a.anchor(ctx, head)
	}
	if err == nil {
		a.seq.Store(head.Seq)
		a.failed = false
		return
	}

	gaveUp := ctx.Err() != nil || errors.Is(err, context.Canceled)
	if !a.failed && !gaveUp {
		a.failed = true
		a.log.log.Warn().Err(err).Uint64("record", head.Seq).Msg("cannot anchor the audit log in the cluster; retrying")
	}
}

// sync syncs the output. It waits no longer than ctx, since the disk may hang.
func (a *anchorer) sync(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- a.log.sink.Sync() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
