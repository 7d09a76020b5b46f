//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/raftstore/wal"
	"github.com/conclave-kv/conclave/test/diskdamage"
)

const (
	installedMessage = "installed a snapshot from the leader"
	partialFile      = diskdamage.StateFile + ".part"    // exists while the database is received
	installMarker    = diskdamage.StateFile + ".install" // exists while it is put in place
)

// heldEntries is raftstore's maxAppendEntries. The leader holds one append in memory while a follower is
// down, and can still deliver its entries after it has removed them from the log.
const heldEntries = 16

var truncationPattern = regexp.MustCompile(`"first-index":(\d+).*truncated the log`)

// makeLaggingFollower kills a follower, and returns it when no other member has the entries that it needs.
func (c *Cluster) makeLaggingFollower(ctx context.Context) (*member, error) {
	m, err := c.follower(ctx)
	if err != nil {
		return nil, err
	}
	if err := mustKill(m); err != nil {
		return nil, err
	}

	if err := c.saveLog(m); err != nil {
		return nil, err
	}
	log, err := wal.Examine(c.logs[len(c.logs)-1])
	if err != nil {
		return nil, err
	}

	err = awaitEach(ctx, "to truncate its log", c.others(m), func(ctx context.Context, other *member) error {
		var first uint64
		for _, match := range truncationPattern.FindAllStringSubmatch(other.Process.Output(), -1) {
			first, _ = strconv.ParseUint(match[1], 10, 64) // only digits match
		}
		if first > log.Last+heldEntries+1 {
			return c.saveLog(other)
		}

		other.proposeNoop(ctx)
		other.proposeNoop(ctx)
		return fmt.Errorf("it begins at %d, and that of %s ends at %d", first, m.Name, log.Last)
	})
	return m, err
}

// install makes a member catch up by a snapshot.
func install(ctx context.Context, c *Cluster) error {
	m, err := c.makeLaggingFollower(ctx)
	if err != nil {
		return err
	}
	if err := launch(m); err != nil {
		return err
	}
	return awaitOutput(ctx, installedMessage, m)
}

// installKill kills the receiver of a snapshot: during the transfer, or at a random step of putting
// the database in place.
func installKill(ctx context.Context, c *Cluster) error {
	m, err := c.makeLaggingFollower(ctx)
	if err != nil {
		return err
	}
	if c.random.IntN(3) == 0 {
		err = c.stallTransfer(ctx, m)
	} else {
		err = c.stallSwap(ctx, m)
	}
	if err != nil {
		return errors.Join(err, m.diskCommand("release"))
	}
	if err := c.interrupt(m); err != nil {
		return err
	}
	return launch(m)
}

// installKillLeader kills the sender of a snapshot during the transfer.
func installKillLeader(ctx context.Context, c *Cluster) error {
	m, err := c.makeLaggingFollower(ctx)
	if err != nil {
		return err
	}
	if err := c.stallTransfer(ctx, m); err != nil {
		return err
	}

	leader, err := leaderAmong(ctx, c.others(m))
	if err != nil {
		return err
	}
	if err := errors.Join(mustKill(leader), m.diskCommand("release")); err != nil {
		return err
	}

	if err := c.restartLater(ctx, leader); err != nil {
		return err
	}
	return awaitOutput(ctx, installedMessage, m)
}

// stallTransfer starts a member, and returns when it has begun a transfer that it cannot finish.
func (c *Cluster) stallTransfer(ctx context.Context, m *member) error {
	if err := errors.Join(m.diskCommand("hang", oneOf(c, "write", "sync"), "data/"+partialFile), launch(m)); err != nil {
		return err
	}
	return errors.Join(m.awaitFile(ctx, partialFile), sleep(ctx, 50*time.Millisecond))
}

// stallSwap starts a member, and returns when its disk hangs in the middle of the database swap.
func (c *Cluster) stallSwap(ctx context.Context, m *member) error {
	// The delay lets the polling see the intent before the following steps.
	if err := errors.Join(m.diskCommand("delay", "sync", 40*time.Millisecond), launch(m)); err != nil {
		return err
	}

	steps := 1 + c.random.IntN(14)
	armed := false
	err := awaitEach(ctx, "to stop in the install", []*member{m}, func(context.Context, *member) error {
		if !armed && m.hasFile(installMarker) {
			if err := m.diskCommand("stop", steps); err != nil {
				return err
			}
			armed = true
		}
		if stopped, err := m.disk.Stopped(); err != nil || stopped || m.logged(installedMessage) {
			return err
		}
		return errors.New("its disk has not stopped")
	})

	if err == nil && !m.hasFile(installMarker) {
		err = fmt.Errorf("%w: the install has ended before the kill", errNoEffect)
	}
	return err
}
