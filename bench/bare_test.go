package main

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// bareFixture is a bare cluster whose disks sync only when the test lets them. Member 0 leads.
type bareFixture struct {
	leader    *bareLeader
	disks     [3]chan string // receiving completes one sync, and yields its batch
	responses chan error
	running   sync.WaitGroup
}

func newBareFixture(t *testing.T) *bareFixture {
	r := &bareFixture{responses: make(chan error, 10)}
	ctx := t.Context()
	store := func(member int) func([]byte) error {
		r.disks[member] = make(chan string)
		return func(batch []byte) error {
			select {
			case r.disks[member] <- string(batch[bareHeader:]):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}

	var followers []net.Conn
	for member := 1; member < 3; member++ {
		near, far := net.Pipe()
		context.AfterFunc(ctx, func() { near.Close() })
		followers = append(followers, near)
		disk := store(member)
		r.running.Go(func() { _ = followBare(far, disk) })
	}

	leader := newBareLeader(store(0), followers)
	r.leader = leader
	for _, follower := range followers {
		r.running.Go(func() { leader.readAcks(ctx, follower) })
	}
	t.Cleanup(r.running.Wait)
	return r
}

func (r *bareFixture) put(t *testing.T, key string) {
	r.running.Go(func() {
		_, err := r.leader.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte("=v;")})
		r.responses <- err
	})
	synctest.Wait()
}

// sync completes a sync on one member, and checks its batch and how many puts it completes.
func (r *bareFixture) sync(t *testing.T, member int, batch string, answers int) {
	t.Helper()
	if got := <-r.disks[member]; got != batch {
		t.Fatalf("member %d synced %q, want %q", member, got, batch)
	}
	synctest.Wait()
	if got := len(r.responses); got != answers {
		t.Fatalf("%d responses after member %d synced %q, want %d", got, member, batch, answers)
	}
	for range answers {
		if err := <-r.responses; err != nil {
			t.Fatal(err)
		}
	}
}

func TestBare_respondsAfterMajoritySynced(t *testing.T) {
	for _, order := range [][2]int{{0, 1}, {0, 2}, {1, 0}, {2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			r := newBareFixture(t)
			r.put(t, "a")
			r.sync(t, order[0], "a=v;", 0)
			r.sync(t, order[1], "a=v;", 1)
		})
	}
}

func TestBare_lateAckDoesNotCommitNextBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBareFixture(t)
		for _, key := range []string{"a", "b", "c"} {
			r.put(t, key)
		}
		r.sync(t, 0, "a=v;", 0)
		r.sync(t, 1, "a=v;", 1)
		r.sync(t, 2, "a=v;", 0)
		r.sync(t, 0, "b=v;c=v;", 0)
		r.sync(t, 2, "b=v;c=v;", 2)
	})
}

func TestBare_followerRespondsAfterMajoritySynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBareFixture(t)
		near, far := net.Pipe()
		context.AfterFunc(t.Context(), func() { near.Close() })
		leader := r.leader
		r.leader = newBareForwarder(near)
		r.running.Go(func() { leader.serveForwarder(t.Context(), far) })
		r.running.Go(func() { r.leader.readAcks(t.Context(), near) })
		r.put(t, "a")
		r.sync(t, 1, "a=v;", 0)
		r.sync(t, 0, "a=v;", 1)
	})
}
