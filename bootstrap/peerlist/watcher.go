package peerlist

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// LookupTimeout bounds one lookup. Cloud CLIs take several seconds.
const LookupTimeout = 30 * time.Second

// Watcher provides the latest answer of a source without blocking. It looks up only while
// somebody calls Latest.
type Watcher struct {
	source   bootstrap.Source
	self     bootstrap.Self
	interval time.Duration
	refresh  chan struct{}
	updated  chan struct{}
	latest   atomic.Pointer[result]
}

type result struct {
	answer  bootstrap.Answer
	err     error
	expires time.Time
}

// NewWatcher returns a Watcher that pauses for interval between two lookups.
func NewWatcher(source bootstrap.Source, self bootstrap.Self, interval time.Duration) *Watcher {
	return &Watcher{source: source, self: self, interval: interval, refresh: make(chan struct{}, 1), updated: make(chan struct{}, 1)}
}

// Run does the lookups until ctx is done.
func (w *Watcher) Run(ctx context.Context) {
	for {
		select {
		case <-w.refresh:
		case <-ctx.Done():
			return
		}

		began := time.Now()
		lookupCtx, cancel := context.WithTimeout(ctx, LookupTimeout)
		answer, err := w.source.Lookup(lookupCtx, w.self)
		cancel()

		// The answer must last until the next one, which may take longer.
		w.latest.Store(&result{answer, err, time.Now().Add(3*w.interval + 2*time.Since(began))})
		wait.Signal(w.updated)
		wait.For(ctx, w.interval)
	}
}

// Latest returns the result of the last lookup, and requests another one. The error is
// bootstrap.ErrLookupPending if no recent lookup has finished. The caller must not change the answer.
func (w *Watcher) Latest() (bootstrap.Answer, error) {
	wait.Signal(w.refresh)
	r := w.latest.Load()
	if r == nil || time.Now().After(r.expires) {
		return bootstrap.Answer{}, bootstrap.ErrLookupPending
	}
	return r.answer, r.err
}

// Updated returns a channel that is signaled after each lookup. It is for one receiver.
func (w *Watcher) Updated() <-chan struct{} { return w.updated }

// URLs returns the peer URLs in the latest answer.
func (w *Watcher) URLs() (urls []string, err error) {
	answer, err := w.Latest()
	for _, p := range answer.Peers {
		urls = append(urls, p.PeerURLs...)
	}
	return urls, err
}
