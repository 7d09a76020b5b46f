//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
)

// directionsBetween returns the directions from each member of one group to each member of the other.
func directionsBetween(senders, receivers []*member) (all []direction) {
	for _, from := range senders {
		for _, to := range receivers {
			all = append(all, direction{from, to})
		}
	}
	return all
}

func partitionLeader(ctx context.Context, c *Cluster) error {
	m, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.isolate(ctx, c.minorityWith(m), true, true)
}

func partitionFollower(ctx context.Context, c *Cluster) error {
	m, err := c.follower(ctx)
	if err != nil {
		return err
	}
	return c.isolate(ctx, []*member{m}, true, true)
}

// partitionOneWay stops either what a member sends or what it receives.
func partitionOneWay(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	inbound := c.random.IntN(2) == 0
	return c.isolate(ctx, []*member{m}, inbound, !inbound)
}

// isolate cuts a minority off until the majority has committed an entry without it. Clients still
// reach every member.
func (c *Cluster) isolate(ctx context.Context, minority []*member, inbound, outbound bool) error {
	majority := c.others(minority...)
	var cuts []direction
	if inbound {
		cuts = directionsBetween(majority, minority)
	}
	if outbound {
		cuts = append(cuts, directionsBetween(minority, majority)...)
	}

	return c.partition(ctx, cuts, func() error {
		index, err := commitAmong(ctx, majority)
		if err != nil {
			return err
		}
		if err := c.hold(ctx); err != nil || !inbound {
			return err
		}

		return awaitEach(ctx, "to be behind", minority, func(ctx context.Context, m *member) error {
			status, err := m.status(ctx)
			if err == nil && status.GetRaftAppliedIndex() >= index {
				err = fmt.Errorf("it has applied entry %d, which was proposed after the cut", index)
			}
			return err
		})
	})
}

// commitAmong commits an entry through a leader among the members, and returns its index or a later one.
func commitAmong(ctx context.Context, members []*member) (index uint64, err error) {
	err = await(ctx, "the majority to commit", func(ctx context.Context) error {
		leader, err := leaderAmong(ctx, members)
		if err != nil {
			return err
		}
		if err := leader.disarm(ctx, noMember); err != nil {
			return err
		}
		status, err := leader.status(ctx)
		index = status.GetRaftIndex()
		return err
	})
	return index, err
}

// partitionPartial cuts the leader off from as many followers as it can spare. Those still reach
// the others, and have time to start elections.
func partitionPartial(ctx context.Context, c *Cluster) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	one := []*member{leader}
	lost := c.others(leader)[:c.o.Members/2]
	return c.partition(ctx, append(directionsBetween(one, lost), directionsBetween(lost, one)...), func() error {
		return errors.Join(sleep(ctx, 3*ElectionTimeout), c.hold(ctx))
	})
}

// partition calls during while the directions are cut.
func (c *Cluster) partition(ctx context.Context, cuts []direction, during func() error) error {
	c.links.cut(c.members(), cuts)
	defer c.links.heal()
	err := await(ctx, "the partition", func(context.Context) error {
		if !c.links.hasBlocked() {
			return errors.New("no data was stopped")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return during()
}
