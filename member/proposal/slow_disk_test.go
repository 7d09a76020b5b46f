package proposal

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowDisk is a host whose disk is stalled. It counts as behind once its backlog exceeds queueBytes, and its budget
// is exhausted at twice that.
type slowDisk struct {
	testHost
	backlog atomic.Int64
}

func (d *slowDisk) DiskRoom() (int64, bool) {
	backlog := d.backlog.Load()
	return 2*queueBytes - backlog, backlog > queueBytes
}

// apply applies all batches that are queued, and returns the number of their requests.
func (d *slowDisk) apply(p *Proposer) (requests int) {
	for b, _ := p.nextBatch(); b != nil; b, _ = p.nextBatch() {
		d.backlog.Add(int64(b.size()))
		requests += len(b.waiters)
		p.forget(b)
	}
	return requests
}

func withBacklog(ctx context.Context, backlog int64) (*Proposer, *slowDisk) {
	disk := &slowDisk{}
	disk.backlog.Store(backlog)
	return New(ctx, Config{ID: 1, RequestTimeout: time.Minute, FirstBatch: 1}, disk), disk
}

// enqueueAs queues a request of a user, or of the member itself if the name is empty.
func enqueueAs(t *testing.T, p *Proposer, name string, size int) *waiter {
	t.Helper()
	client := newWaiter()
	if err := p.enqueue(userContext(t, name), weight{}, repeatEncoder("x", size), client); err != nil {
		t.Fatalf("a request of %q got %v", name, err)
	}
	return client
}

// While the disk is behind, a flooding client waits and others overtake it. None of its requests is rejected
// if the disk catches up.
func TestProposer_slowDiskDelaysFloods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const burst = 40
		p, disk := withBacklog(t.Context(), queueBytes+1)
		go p.retryThrottled()

		for range burst {
			enqueueAs(t, p, "flood", batchBytes)
		}
		passed := disk.apply(p)
		time.Sleep(time.Second)
		if passed += disk.apply(p); passed == 0 || passed > burst/2 {
			t.Fatalf("%d of %d requests of the flood passed", passed, burst)
		}

		for range 100 {
			enqueueAs(t, p, "polite", 1000)
			if disk.apply(p) != 1 {
				t.Fatal("another caller had to wait")
			}
		}

		disk.backlog.Store(0)
		time.Sleep(2 * diskPoll)
		if passed += disk.apply(p); passed != burst || p.Unapplied() != 0 {
			t.Errorf("%d of %d requests passed, and %d bytes are left", passed, burst, p.Unapplied())
		}
	})
}

// Without any disk budget, only the member's own requests pass. Others are refused before they time out.
func TestProposer_stalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, disk := withBacklog(t.Context(), 2*queueBytes)
		go p.retryThrottled()
		start := time.Now()
		client := enqueueAs(t, p, "app", 1)
		enqueueAs(t, p, "", 1)
		if n := disk.apply(p); n != 1 {
			t.Errorf("%d requests passed, want the member's own", n)
		}
		r := <-client.result
		took := time.Since(start)
		if !errors.Is(r.Err, ErrTooManyRequests) || took < time.Minute/2 || took >= time.Minute {
			t.Errorf("the client got %v after %v", r.Err, took)
		}
	})
}

func TestProposer_fullQueueEvictsThrottled(t *testing.T) {
	p, _ := withBacklog(t.Context(), 2*queueBytes)
	flood := enqueueAs(t, p, "flood", queueBytes+1)
	enqueueAs(t, p, "polite", 1)
	if len(flood.result) != 1 || p.queued != 1 {
		t.Errorf("the flood has %d responses, and %d bytes are queued", len(flood.result), p.queued)
	}
}

func TestProposer_stopAnswersThrottled(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	p, _ := withBacklog(ctx, 2*queueBytes)
	client := enqueueAs(t, p, "app", 1)
	stop()
	p.Run()
	if len(client.result) != 1 || !errors.Is((<-client.result).Err, ErrStopped) {
		t.Error("the request did not get ErrStopped")
	}
}

func TestProposer_freesAbandonedRequests(t *testing.T) {
	p, _ := withBacklog(t.Context(), 2*queueBytes)
	ctx, cancel := context.WithCancel(userContext(t, "app"))
	cancel()
	if _, err := p.submit(ctx, weight{}, certificateCheck{}, repeatEncoder("x", 100)); err == nil {
		t.Fatal("a canceled request succeeded")
	}
	if d, _ := p.throttled.Pop(); d.payload != nil {
		t.Error("the queue still holds the request")
	}
}
