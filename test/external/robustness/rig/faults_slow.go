//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/test/slowhost"
)

const (
	// slowTime is how long poor conditions last before and after a further fault.
	slowTime = 2 * time.Second

	shortPause  = 700 * time.Millisecond
	mediumPause = 3 * time.Second
	// longPause is longer than a member waits for its disk while the others continue.
	longPause = 63 * time.Second
)

// poorLinks restarts or kills a member while all links are poor.
func poorLinks(ctx context.Context, c *Cluster) error {
	defer c.quality.Store(nil)
	if err := c.impairLinks(ctx); err != nil {
		return err
	}
	if err := sleep(ctx, slowTime); err != nil {
		return err
	}

	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	if err := c.bounce(ctx, m); err != nil {
		return err
	}
	return sleep(ctx, slowTime)
}

// poorConditions combines poor links, slow syncs on one member or all, a restart or a kill, and a pause
// of one disk or all. It does not wait for a leader meanwhile, because a release may not elect one.
func poorConditions(ctx context.Context, c *Cluster) error {
	defer c.quality.Store(nil)
	if err := c.impairLinks(ctx); err != nil {
		return err
	}
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}

	slow := c.oneOrAll()
	delay := time.Duration(oneOf(c, 10, 50, 100, 250, 400)) * time.Millisecond
	c.t.Logf("syncs take %v on %d members", delay, len(slow))
	if err := diskCommandAll(slow, "delay", "sync", delay); err != nil {
		return err
	}

	if err := sleep(ctx, slowTime); err != nil {
		return err
	}
	if err := c.bounce(ctx, m); err != nil {
		return err
	}
	if err := sleep(ctx, 2*slowTime); err != nil {
		return err
	}

	if err := c.pauseDisks(ctx, oneOf(c, shortPause, mediumPause), c.oneOrAll()...); err != nil {
		return err
	}
	return diskCommandAll(slow, "release")
}

func (c *Cluster) oneOrAll() []*member {
	all := c.members()
	return oneOf(c, all, []*member{c.pick(all)})
}

// impairLinks gives all links delay, loss and a limited bandwidth, and verifies the delay.
func (c *Cluster) impairLinks(ctx context.Context) error {
	link := slowhost.Link{
		RoundTrip:   time.Duration(oneOf(c, 20, 80, 150)) * time.Millisecond,
		LossPercent: oneOf(c, 0, 0.5, 1, 2),
		Mbit:        oneOf(c, 10, 100, 1000),
	}
	c.t.Logf("the links are %+v", link)
	c.quality.Store(&link)
	return c.pick(c.members()).awaitSlowWrite(ctx, link.RoundTrip)
}

// bounce stops or kills a member, and starts it again after a while.
func (c *Cluster) bounce(ctx context.Context, m *member) error {
	stop := oneOf(c, m.stop, func() error { return mustKill(m) })
	if err := stop(); err != nil {
		return err
	}
	if err := c.hold(ctx); err != nil {
		return err
	}
	return launch(m)
}

// pauseDisk pauses the disk of one member. In a long pause, that member must exit.
func pauseDisk(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	if duration := oneOf(c, shortPause, mediumPause, longPause); duration < longPause {
		return c.pauseDisks(ctx, duration, m)
	}

	c.t.Logf("the disk of %s pauses until it exits", m.Name)
	if err := m.diskCommand("hang", "sync"); err != nil {
		return err
	}
	write := c.pick(c.others(m)).proposeNoop
	write(ctx)
	if err := sleep(ctx, longPause/2); err != nil { // awaitExit alone would give up too early
		return err
	}
	if err := m.awaitExit(ctx, write); err != nil {
		return err
	}
	if !m.logged("the disk is not responding") {
		return fmt.Errorf("%s has exited without reporting its disk", m.Name)
	}

	if err := m.diskCommand("release"); err != nil {
		return err
	}
	return c.restartLater(ctx, m)
}

// pauseAllDisks is a pause of shared storage. No member may exit.
func pauseAllDisks(ctx context.Context, c *Cluster) error {
	duration := oneOf(c, shortPause, mediumPause, longPause)
	return c.pauseDisks(ctx, duration, c.members()...)
}

// pauseDisks blocks the members' syncs for a while, and verifies that a write through one of them does
// not succeed meanwhile. It also ends the other faults of these disks.
func (c *Cluster) pauseDisks(ctx context.Context, duration time.Duration, members ...*member) error {
	c.t.Logf("the disks of %d members pause for %v", len(members), duration)
	if err := diskCommandAll(members, "hang", "sync"); err != nil {
		return err
	}

	paused, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	if m := c.pick(members); m.disarm(paused, noMember) == nil {
		return fmt.Errorf("a write through %s has succeeded while its disk was paused", m.Name)
	}
	<-paused.Done()

	return errors.Join(ctx.Err(), diskCommandAll(members, "release"))
}

// diskCommandAll sends a command to the disk of each member.
func diskCommandAll(members []*member, command string, args ...any) error {
	for _, m := range members {
		if err := m.diskCommand(command, args...); err != nil {
			return err
		}
	}
	return nil
}
