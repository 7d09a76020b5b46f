package api

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// leaderlessStreams returns the streams of a member that has just started, and a function that sets its leader.
func leaderlessStreams(t *testing.T) (_ *streams, setLeader func(uint64)) {
	backend := &fakeBackend{leaderChanged: make(chan struct{})}
	s := newStreams(Options{Backend: backend, ElectionTimeout: time.Second})
	go s.watch(t.Context())

	return s, func(id uint64) {
		backend.leader.Store(id)
		backend.leaderChanged <- struct{}{}
		synctest.Wait()
	}
}

// A rolling restart stops the leader as soon as the previous member is ready, which can be between two checks.
func TestStreams_handoverRightAfterSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, setLeader := leaderlessStreams(t)
		time.Sleep(10*time.Second + 100*time.Millisecond)
		setLeader(1)
		open, done := s.add(t.Context(), true)
		defer done()

		setLeader(0)
		admitted := make(chan error, 1)
		go func() { admitted <- s.awaitLeader(t.Context()) }()
		time.Sleep(time.Second)
		if len(admitted) > 0 {
			t.Fatalf("a new stream did not wait: %v", <-admitted)
		}

		setLeader(2)
		if len(admitted) == 0 {
			t.Fatal("a new stream still waits after the election")
		}
		must(t, <-admitted)
		must(t, context.Cause(open))
	})
}

func TestStreams_waitEndsWithClientOrServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := leaderlessStreams(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := s.awaitLeader(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("at the client's deadline: %v", err)
		}

		time.AfterFunc(time.Millisecond, s.close)
		if err := s.awaitLeader(t.Context()); !errors.Is(err, rpctypes.ErrGRPCStopped) {
			t.Errorf("at Close: %v", err)
		}
	})
}
