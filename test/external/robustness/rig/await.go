//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// awaitTimeout is long, so that a busy machine does not fail a round.
	awaitTimeout   = time.Minute
	attemptTimeout = 5 * time.Second
)

// errExited ends a wait at once.
var errExited = errors.New("exited unexpectedly")

// await polls until try succeeds. Unlike testkit.Until, it returns an error, because faults are injected
// outside the test's goroutine.
func await(ctx context.Context, what string, try func(context.Context) error) error {
	deadline := time.Now().Add(awaitTimeout)
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 40*time.Millisecond) {
		late := time.Now().After(deadline) // a stall of the machine must not use up the last attempt
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if late || errors.Is(err, errExited) || sleep(ctx, pause) != nil {
			return fmt.Errorf("wait for %s: %w", what, errors.Join(err, ctx.Err()))
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// awaitEach waits until try has succeeded for each member. They must keep running.
func awaitEach(ctx context.Context, what string, members []*member, try func(context.Context, *member) error) error {
	for _, m := range members {
		err := await(ctx, m.Name+" "+what, func(ctx context.Context) error {
			if err := m.exited(); err != nil {
				return err
			}
			return try(ctx, m)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitServing waits until each member responds to a linearizable read.
func awaitServing(ctx context.Context, members ...*member) error {
	return awaitEach(ctx, "to serve", members, func(ctx context.Context, m *member) error { return m.read(ctx) })
}

// awaitOutput waits until the current process of each member has logged a text.
func awaitOutput(ctx context.Context, text string, members ...*member) error {
	return awaitEach(ctx, "to log", members, func(_ context.Context, m *member) error {
		if !m.logged(text) {
			return fmt.Errorf("no %q", text)
		}
		return nil
	})
}

func (m *member) logged(text string) bool { return strings.Contains(m.Process.Output(), text) }
