package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// gapWriter writes without pause, at all members in turn, and stores the acknowledged writes.
// Attempts overlap, because a write to a member that hangs waits until its timeout.
type gapWriter struct {
	members []*member
	prefix  string // of the keys; each is written once
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu     sync.Mutex
	acked  []ack
	notify chan struct{} // closed and replaced at every ack
}

// ack is one successful write.
type ack struct {
	key          string
	revision     int64
	began, ended time.Time
}

// newGapWriter starts a gapWriter. The caller must close it.
func newGapWriter(ctx context.Context, members []*member, prefix string) *gapWriter {
	ctx, cancel := context.WithCancel(ctx)
	w := &gapWriter{members: members, prefix: prefix, cancel: cancel, notify: make(chan struct{})}
	w.wg.Go(func() { w.run(ctx) })
	return w
}

func (w *gapWriter) run(ctx context.Context) {
	tick := time.NewTicker(attemptInterval)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		m := w.members[n%len(w.members)]
		key := fmt.Sprintf("%s%06d", w.prefix, n)
		w.wg.Go(func() { w.attempt(ctx, m, key) })
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// attempt makes one write. After an error the write may still have happened; it does not count.
func (w *gapWriter) attempt(ctx context.Context, m *member, key string) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	began := time.Now()
	answer, err := pb.NewKVClient(m.conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(m.name)})
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acked = append(w.acked, ack{key: key, revision: answer.Header.Revision, began: began, ended: time.Now()})
	close(w.notify)
	w.notify = make(chan struct{})
}

// since returns the acks of writes that began after t, in the order of their arrival.
func (w *gapWriter) since(t time.Time) ([]ack, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var list []ack
	for _, a := range w.acked {
		if a.began.After(t) {
			list = append(list, a)
		}
	}
	return list, w.notify
}

// await waits for the first successful write that began after t.
func (w *gapWriter) await(ctx context.Context, t time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	for {
		list, woken := w.since(t)
		if len(list) > 0 {
			return nil
		}
		select {
		case <-woken:
		case <-ctx.Done():
			return fmt.Errorf("no write succeeded: %w", context.Cause(ctx))
		}
	}
}

// close stops writing, and waits for the running attempts.
func (w *gapWriter) close() {
	w.cancel()
	w.wg.Wait()
}

// gap returns the longest time after from without a successful write, among writes that began
// after it.
func gap(from time.Time, acks []ack) time.Duration {
	ends := make([]time.Time, 0, len(acks))
	for _, a := range acks {
		ends = append(ends, a.ended)
	}
	slices.SortFunc(ends, time.Time.Compare)
	var longest time.Duration
	last := from
	for _, end := range ends {
		longest = max(longest, end.Sub(last))
		last = end
	}
	return longest
}
