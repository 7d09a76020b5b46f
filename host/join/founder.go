package join

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// founderPoll is the pause before each round of WatchPlan. Most founders call Confirm before the first one.
const founderPoll = 2 * time.Second

var (
	// ErrClusterExists is the error of Confirm if a cluster has appeared.
	ErrClusterExists = errors.New("a cluster has appeared")
	// ErrPlanChanged means that the founders give up their plan. The host must start over with a new Candidate.
	ErrPlanChanged = errors.New("the founding members have changed")
)

// Confirm decides again, just before a founder first writes to its data directory. It has waited for the
// other founders since Run, and a host with a host record or with data may have appeared. If Confirm succeeds, the
// host can no longer withdraw its consent.
func (c *Candidate) Confirm(ctx context.Context) error {
	c.stopWatching()
	return c.withDiscoveryWatch(ctx, func() error {
		step, err := c.await(ctx, false)
		switch {
		case err != nil:
			return err
		case step.Action == start.Join:
			return ErrClusterExists
		case !c.record.Revocable:
			return nil
		}
		err = c.store(c.record.Commit())
		c.publish(nil)
		return err
	})
}

// Revocable reports whether the host can still withdraw its consent. It is safe for concurrent use after Run.
func (c *Candidate) Revocable() bool {
	a := c.answer.Load()
	return a != nil && a.Revocable
}

// WatchPlan calls fail with ErrPlanChanged if a founder waits for others that have withdrawn. It starts a
// goroutine in group, which ends with ctx, or when Confirm is called.
func (c *Candidate) WatchPlan(ctx context.Context, group *sync.WaitGroup, fail func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	c.stopWatching = func() {
		cancel()
		<-done
	}
	group.Go(func() {
		defer close(done)
		if !wait.For(ctx, founderPoll) {
			return
		}
		if err := c.withDiscoveryWatch(ctx, func() error { return c.pollPlan(ctx) }); err != nil {
			fail(err)
		}
	})
}

// pollPlan stores no decision, and leaves other errors to Confirm. It returns nil when ctx ends.
func (c *Candidate) pollPlan(ctx context.Context) error {
	for {
		if step, err := c.decide(ctx); err == nil && abandonsPlan(step) {
			return ErrPlanChanged
		}
		if !wait.For(ctx, founderPoll) {
			return nil
		}
	}
}

func abandonsPlan(step start.Step) bool {
	return step.Formation.Action == formation.Withdraw || step.Formation.Action == formation.Release
}
