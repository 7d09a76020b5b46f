package proposal

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
)

// userContext returns ctx for a request of a user.
func userContext(t *testing.T, name string) context.Context {
	return auth.NewContext(t.Context(), &auth.Identity{User: name})
}

// repeatEncoder returns a request encoder that appends s n times.
func repeatEncoder(s string, n int) func([]byte) ([]byte, error) {
	return func(dst []byte) ([]byte, error) { return append(dst, bytes.Repeat([]byte(s), n)...), nil }
}

// Batches are filled by fair queuing: however much one client has queued, the request of another is in the
// next batch.
func TestProposer_fillsFairly(t *testing.T) {
	p := newTestProposer(t)
	for range 40 {
		if err := p.enqueue(userContext(t, "flood"), weight{}, repeatEncoder("f", batchBytes/4), newWaiter()); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		if err := p.enqueue(userContext(t, "polite"), weight{}, repeatEncoder("p", 100), newWaiter()); err != nil {
			t.Fatal(err)
		}
	}

	first, _ := p.nextBatch() // filled before the second client arrived
	second, _ := p.nextBatch()
	if n := bytes.Count(second.payload, []byte("p")); n != 300 {
		t.Errorf("the next batch has %d bytes of the polite caller", n)
	}

	for b := second; b != nil; b, _ = p.nextBatch() {
		p.linger.lastSent = time.Time{}
		p.forget(b)
	}
	p.forget(first)
	if p.queued != 0 || p.unapplied.Load() != 0 {
		t.Errorf("%d bytes are queued and %d unapplied, want 0", p.queued, p.unapplied.Load())
	}
}

// Fair queuing also applies to the prefixes of one client.
func TestProposer_fillsFairlyByPrefix(t *testing.T) {
	p := newTestProposer(t)
	put := func(key, letter string, n int) {
		if err := p.enqueue(userContext(t, "apiserver"), weight{request: &pb.PutRequest{Key: []byte(key)}}, repeatEncoder(letter, n), newWaiter()); err != nil {
			t.Fatal(err)
		}
	}

	for range 40 {
		put("/registry/events/a", "e", batchBytes/4)
	}
	put("/registry/leases/a", "l", 1)

	p.nextBatch() // filled before the lease arrived
	if second, _ := p.nextBatch(); !bytes.Contains(second.payload, []byte("l")) {
		t.Error("the lease is not in the next batch")
	}
}

// When the queue is full, the newest request of the heaviest client is rejected to admit that of another.
func TestProposer_fullQueueRejectsHeaviest(t *testing.T) {
	p := newTestProposer(t)
	var flood []*waiter
	send := func() error {
		flood = append(flood, newWaiter())
		return p.enqueue(userContext(t, "flood"), weight{}, repeatEncoder("f", batchBytes), flood[len(flood)-1])
	}

	var err error
	for err == nil && len(flood) < 1000 {
		err = send()
	}
	if !errors.Is(err, ErrTooManyRequests) || len(flood) != queueBytes/batchBytes+2 {
		t.Fatalf("request %d got %v", len(flood), err)
	}

	if err := p.enqueue(userContext(t, "polite"), weight{}, repeatEncoder("p", 1), newWaiter()); err != nil {
		t.Fatalf("another caller got %v", err)
	}
	select {
	case r := <-flood[len(flood)-2].result:
		if !errors.Is(r.Err, ErrTooManyRequests) {
			t.Errorf("the evicted request got %v", r.Err)
		}
	default:
		t.Error("no request was evicted")
	}
}

// Requests that waited too long, and those whose clients have gone, are not proposed.
func TestProposer_dropsLateRequests(t *testing.T) {
	p := newTestProposer(t)
	var clients []*waiter
	for range 4 {
		clients = append(clients, newWaiter())
		if err := p.enqueue(t.Context(), weight{}, repeatEncoder("x", batchBytes), clients[len(clients)-1]); err != nil {
			t.Fatal(err)
		}
	}

	clients[1].abandon()
	b, _ := p.nextBatch()
	p.forget(b)
	if p.next == nil || p.next.waiters[0] != clients[2] {
		t.Error("a request whose client has gone was not left out")
	}

	b, p.next = p.next, nil
	p.queued -= b.size()
	p.forget(b)
	p.fill(time.Now().Add(p.cfg.RequestTimeout))
	if r := <-clients[3].result; !errors.Is(r.Err, ErrTooManyRequests) || p.next != nil || p.queued != 0 {
		t.Errorf("a late request got %v, and %d bytes are queued", r.Err, p.queued)
	}
}
