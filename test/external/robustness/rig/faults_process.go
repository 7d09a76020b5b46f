//go:build linux

package rig

import (
	"context"
	"errors"
	"syscall"
)

// killOne kills one member, or two of five.
func killOne(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	return c.killAndRestart(ctx, c.minorityWith(m)...)
}

func killAll(ctx context.Context, c *Cluster) error { return c.killAndRestart(ctx, c.members()...) }

func (c *Cluster) killAndRestart(ctx context.Context, members ...*member) error {
	if err := mustKill(members...); err != nil {
		return err
	}
	return c.restartLater(ctx, members...)
}

// minorityWith returns m, and in half of the larger clusters a second member.
func (c *Cluster) minorityWith(m *member) []*member {
	if c.o.Members >= 5 && c.random.IntN(2) == 0 {
		return []*member{m, c.pick(c.others(m))}
	}
	return []*member{m}
}

// pause stops a process with SIGSTOP. A leader continues only after it has a successor.
func pause(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	err = errors.Join(m.Process.Pause(), m.exited())
	if err == nil {
		err = c.continueWithout(ctx, m)
	}
	return errors.Join(err, m.Process.Signal(syscall.SIGCONT))
}
