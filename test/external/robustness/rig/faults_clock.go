//go:build linux

package rig

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

func (m *member) clockFile() string { return filepath.Join(m.Home, "clock") }

// addClock creates the file from which the process reads the offset of its wall clock.
func (m *member) addClock() error {
	m.Env = append(m.Env, "RIG_CLOCK_FILE="+m.clockFile())
	return os.WriteFile(m.clockFile(), make([]byte, 8), 0o600)
}

// setClock sets the offset, and verifies it by the Date header of an HTTP response.
func (m *member) setClock(ctx context.Context, offset time.Duration) error {
	file, err := os.OpenFile(m.clockFile(), os.O_WRONLY, 0) // it is mapped, so it must not be truncated
	if err != nil {
		return err
	}
	if err := errors.Join(binary.Write(file, binary.NativeEndian, int64(offset/time.Second)), file.Close()); err != nil {
		return err
	}

	return awaitEach(ctx, "to show the new time", []*member{m}, func(ctx context.Context, _ *member) error {
		_, header, err := m.Get("/livez", attemptTimeout)
		if err != nil {
			return err
		}
		date, err := http.ParseTime(header.Get("Date"))
		if err == nil && (time.Until(date)-offset).Abs() > 3*time.Second {
			err = fmt.Errorf("its clock is off by %v, not by %v", time.Until(date), offset)
		}
		return err
	})
}

// clockJump moves the leader's wall clock forward and back. Then it transfers leadership to a member
// whose clock is wrong, by less than certificates allow.
func clockJump(ctx context.Context, c *Cluster) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}

	jump := oneOf(c, 30*time.Second, time.Hour, 24*time.Hour) * oneOf[time.Duration](c, 1, -1) //nolint:durationcheck // the second factor is a sign
	for _, offset := range []time.Duration{jump, -jump} {
		if err := errors.Join(leader.setClock(ctx, offset), c.hold(ctx)); err != nil {
			return err
		}
	}
	if err := leader.setClock(ctx, 0); err != nil || c.o.Members == 1 {
		return err
	}

	next := c.pick(c.others(leader))
	if err := next.setClock(ctx, oneOf(c, 2*time.Minute, -2*time.Minute)); err != nil {
		return err
	}
	if err := c.moveLeaderTo(ctx, next); err != nil {
		return err
	}
	return errors.Join(c.hold(ctx), next.setClock(ctx, 0))
}
