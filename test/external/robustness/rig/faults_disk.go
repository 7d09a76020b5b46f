//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/test/diskdamage"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// mount gives the member a disk that can fail, and returns the data directory on it.
func (m *member) mount() (string, error) {
	binary, err := faultfsBinary()
	if err != nil {
		return "", err
	}
	backing := filepath.Join(m.Home, "backing")
	if m.disk, err = faultdisk.Start(binary, backing, filepath.Join(m.Home, "disk"), "-forget", "-strict-names"); err != nil {
		return "", err
	}
	m.files = filepath.Join(backing, "tree", "data")
	return filepath.Join(m.disk.Path, "data"), nil
}

// diskCommand sends a command to the member's disk.
func (m *member) diskCommand(command string, args ...any) error {
	_, err := m.disk.Do(command, args...)
	return err
}

// dropUnsynced makes the disk of a killed member lose all or some of what was not synced.
func (c *Cluster) dropUnsynced(m *member) error {
	return m.diskCommand("crash", oneOf[any](c, "all", c.random.Uint32()))
}

// interrupt kills a member whose disk hangs. In half of the cases it also loses power.
func (c *Cluster) interrupt(m *member) error {
	if err := mustKill(m); err != nil {
		return err
	}
	if c.random.IntN(2) == 0 {
		return c.dropUnsynced(m)
	}
	return m.diskCommand("release")
}

// hangSyncs makes the members' syncs hang, and waits until each member has used its disk since.
func hangSyncs(ctx context.Context, members []*member) error {
	before := map[*member]int64{}
	for _, m := range members {
		n, err := m.disk.Count()
		if err != nil {
			return err
		}
		before[m] = n
	}

	if err := diskCommandAll(members, "hang", "sync"); err != nil {
		return err
	}

	deadline := time.Now().Add(2 * ElectionTimeout)
	return awaitEach(ctx, "to write", members, func(ctx context.Context, m *member) error {
		// A member may have hung in a sync that was counted before, so the caller checks the effect.
		if n, err := m.disk.Count(); err != nil || n > before[m] || time.Now().After(deadline) {
			return err
		}
		m.proposeNoop(ctx)
		return errors.New("its disk is idle")
	})
}

func powerLossOne(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	return c.powerLoss(ctx, m)
}

func powerLossAll(ctx context.Context, c *Cluster) error { return c.powerLoss(ctx, c.members()...) }

// powerLoss cuts the power while syncs are in progress. It counts only if written data is lost.
func (c *Cluster) powerLoss(ctx context.Context, members ...*member) error {
	if err := hangSyncs(ctx, members); err != nil {
		return err
	}

	// A member that does not wait for the sync has time to acknowledge.
	if err := errors.Join(sleep(ctx, 100*time.Millisecond), mustKill(members...)); err != nil {
		return err
	}

	result := fmt.Errorf("%w: no data was lost", errNoEffect)
	for _, m := range members {
		before, err := diskdamage.ReadImage(m.files)
		if err = errors.Join(err, c.dropUnsynced(m)); err != nil {
			return err
		}
		after, err := diskdamage.ReadImage(m.files)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(before, after) {
			result = nil
		}
	}

	if err := c.restartLater(ctx, members...); err != nil {
		return err
	}
	return result
}

// slowDisk delays each sync, by less or by more than the election timeout.
func slowDisk(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	delay := oneOf(c, ElectionTimeout/10, ElectionTimeout/2, 3*ElectionTimeout/2)
	if err := m.diskCommand("delay", "sync", delay); err != nil {
		return err
	}
	if err := m.awaitSlowWrite(ctx, delay); err != nil {
		return err
	}
	return errors.Join(sleep(ctx, delay), c.hold(ctx), m.diskCommand("release"))
}

// awaitSlowWrite waits until a write through the member succeeds after at least the delay.
func (m *member) awaitSlowWrite(ctx context.Context, delay time.Duration) error {
	return await(ctx, "a slow write", func(ctx context.Context) error {
		start := time.Now()
		if err := m.disarm(ctx, noMember); err != nil {
			return err
		}
		if took := time.Since(start); took < delay {
			return fmt.Errorf("a write through %s took %v, and should take at least %v", m.Name, took, delay)
		}
		return nil
	})
}

// fullDisk leaves too little space on one member, which alone stops no writes. It then does so on the
// others, so that they raise the NOSPACE alarm.
func fullDisk(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(m.diskCommand("space", 100<<20), c.hold(ctx)); err != nil {
		return err
	}
	for _, other := range c.others(m) {
		if err := other.diskCommand("space", 100<<20); err != nil {
			return err
		}
	}

	err = await(ctx, "the NOSPACE alarm", func(ctx context.Context) error {
		alarms, err := m.alarms(ctx)
		if err == nil && len(alarms) == 0 {
			m.proposeNoop(ctx)
			err = errors.New("it is not raised")
		}
		return err
	})
	if err != nil {
		return err
	}

	err = c.hold(ctx)
	for _, full := range c.members() {
		err = errors.Join(err, full.diskCommand("release"))
	}
	// A member checks its free space once a second, and that of the others every two seconds.
	if err := errors.Join(err, sleep(ctx, 3100*time.Millisecond)); err != nil {
		return err
	}
	return await(ctx, "the alarm to be disarmed", func(ctx context.Context) error {
		alarms, err := m.alarms(ctx)
		for _, a := range alarms {
			err = errors.Join(errors.New("it was still raised"), m.disarm(ctx, a.GetMemberID()))
		}
		return err
	})
}

// alarms returns the NOSPACE alarms.
func (m *member) alarms(ctx context.Context) ([]*pb.AlarmMember, error) {
	resp, err := m.maintenance().Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET, Alarm: pb.AlarmType_NOSPACE})
	return resp.GetAlarms(), err
}

// failingDisk fails every write or every sync, until the member exits with that error.
func failingDisk(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}

	kind, name, errno := "write", "ENOSPC", syscall.ENOSPC
	if c.random.IntN(2) == 0 {
		kind, name, errno = "sync", "EIO", syscall.EIO
	}
	if err := m.diskCommand("fail", kind, name); err != nil {
		return err
	}

	if err := m.awaitExit(ctx, c.pick(c.members()).proposeNoop); err != nil {
		return err
	}
	if !m.logged(errno.Error()) {
		return fmt.Errorf("%s has exited without reporting %q", m.Name, errno.Error())
	}

	// The kernel may drop the data of a failed sync.
	if err := c.dropUnsynced(m); err != nil {
		return err
	}
	return c.restartLater(ctx, m)
}

// damage returns a fault that changes a file of a stopped member. It counts only if the member
// reports a repair.
func damage(class string) func(context.Context, *Cluster) error {
	return func(ctx context.Context, c *Cluster) error {
		m, err := c.victim(ctx)
		if err != nil {
			return err
		}
		if err := oneOf(c, m.stop, func() error { return mustKill(m) })(); err != nil {
			return err
		}
		if err := c.saveLog(m); err != nil {
			return err
		}

		f := diskdamage.Fault{Seed: c.random.Uint64(), Class: class, Kind: oneOf(c, diskdamage.Flipped, diskdamage.Zeroed)}
		f.Aimed = class == diskdamage.StateFile && m.hasKeys()
		if err := f.Inject(m.files, nil); err != nil {
			return err
		}

		m.Args = append(m.Args, "--scrub-interval", "500ms")
		if err := c.restartLater(ctx, m); err != nil {
			return err
		}
		if err := m.awaitRepair(ctx); err != nil {
			return fmt.Errorf("after a %v: %w", f, err)
		}
		return nil
	}
}

func (m *member) hasKeys() bool {
	file, _ := os.ReadFile(filepath.Join(m.files, diskdamage.StateFile)) // Inject reports both errors
	records, _ := diskdamage.LiveRecords(file)
	return slices.ContainsFunc(records, func(r diskdamage.Record) bool { return r.Bucket == "key" })
}

// awaitRepair returns errNoEffect if the member has served for several scrubs and is ready without a
// repair. The damaged data may have been overwritten or compacted, or have looked like a torn write.
func (m *member) awaitRepair(ctx context.Context) error {
	if err := awaitServing(ctx, m); err != nil {
		return err
	}

	const repaired = "repaired damaged data"
	deadline := time.Now().Add(3 * time.Second)
	err := awaitEach(ctx, "to repair itself", []*member{m}, func(ctx context.Context, _ *member) error {
		if m.logged(repaired) {
			return nil
		}
		if time.Now().Before(deadline) {
			return errors.New("it has not logged a repair")
		}
		_, _, err := m.Get("/readyz", attemptTimeout)
		return err
	})

	if err == nil && !m.logged(repaired) {
		err = fmt.Errorf("%w: %s has not repaired anything", errNoEffect, m.Name)
	}
	return err
}
