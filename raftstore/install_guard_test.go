package raftstore

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
)

var errLastCopy = errors.New("the peer may have the last copy of a value")

// refuseAt returns a guard that refuses only its nth call.
func refuseAt(t *testing.T, n int32, peer uint64) func(context.Context, uint64) error {
	var calls atomic.Int32
	return func(_ context.Context, asked uint64) error {
		if asked != peer {
			t.Errorf("asked about member %d, want %d", asked, peer)
		}
		if calls.Add(1) == n {
			return errLastCopy
		}
		return nil
	}
}

// The guard is asked before and after a state is sent, in an install and in a pull.
func TestGuardState(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	args, content := leaderState(100, 3, 0)
	for n := int32(1); n <= 2; n++ {
		b.leader.mesh.GuardState(refuseAt(t, n, 2))
		if _, err := b.install(args, content); !errors.Is(err, errLastCopy) || b.machine.Applied() >= 100 {
			t.Fatalf("install, refused at call %d: %v", n, err)
		}
	}
	b.mustInstall(t, args, content)
	for n := int32(1); n <= 3; n++ {
		b.mesh.GuardState(refuseAt(t, n, 1))
		_, err := Fetch(t.Context(), b.leader.mesh, 2, 1, statePath(t.TempDir()))
		if refused := err != nil && strings.Contains(err.Error(), errLastCopy.Error()); refused != (n < 3) || (n == 3 && err != nil) {
			t.Errorf("pull, refused at call %d: %v", n, err)
		}
	}
}
