package raftstore

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

// orphanedFuture is a future that the library will never answer, because it entered the queue of an
// instance that has ended. Whether the library refuses such a future is up to chance.
func orphanedFuture(t *testing.T, in *instance) raft.Future {
	t.Helper()
	for range 1000 {
		future := in.ApplyLog(raft.Log{Data: []byte("x")}, 0)
		if reflect.ValueOf(future).Kind() == reflect.Pointer {
			return future
		}
	}
	t.Fatal("the library refuses always")
	return nil
}

// A wait for a future that the library never answers ends with the instance, or with its context.
func TestInstance_resolvesOrphanedFuture(t *testing.T) {
	n := openSingleNode(t, t.TempDir(), &toyMachine{})
	awaitLeadership(t, n)
	in := n.raft()
	if err := in.stop(); err != nil {
		t.Fatal(err)
	}
	if err := in.awaitFuture(context.Background(), orphanedFuture(t, in)); !errors.Is(err, raft.ErrRaftShutdown) {
		t.Errorf("when the instance has ended: %v", err)
	}
	in.ctx = context.Background() // it has not
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := in.awaitFuture(ctx, orphanedFuture(t, in)); !errors.Is(err, context.Canceled) {
		t.Errorf("when the wait has ended: %v", err)
	}
}
