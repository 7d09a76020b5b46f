package main

import (
	"slices"
	"sync"
	"time"
)

// The kinds of operations whose times are reported.
const (
	kindRenewal  = "lease renewal"
	kindNode     = "node status"
	kindPod      = "write for a pod"
	kindEvent    = "event"
	kindGet      = "get"
	kindWatch    = "write to watch cache"
	kindProgress = "progress request"
)

var kinds = []string{kindRenewal, kindNode, kindPod, kindEvent, kindGet, kindWatch, kindProgress}

func kindOf(s step) string {
	switch {
	case s.request == reqGet:
		return kindGet
	case s.resource == "leases":
		return kindRenewal
	case s.resource == "minions":
		return kindNode
	case s.resource == "events":
		return kindEvent
	}
	return kindPod
}

// tally has the times of all operations.
type tally struct {
	mu     sync.Mutex
	all    map[string][]operation
	failed map[string][]time.Time // attempts that had to be repeated
}

// operation is one that succeeded in the end.
type operation struct {
	due   time.Time // when it had to begin
	ended time.Time
}

func newTally() *tally {
	return &tally{all: map[string][]operation{}, failed: map[string][]time.Time{}}
}

func (t *tally) add(kind string, due, ended time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all[kind] = append(t.all[kind], operation{due, ended})
}

func (t *tally) fail(kind string, due time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed[kind] = append(t.failed[kind], due)
}

// opStats are those of one kind of operations within a time.
type opStats struct {
	offered, achieved float64 // a second
	p50, p99, longest float64 // milliseconds
	retries           float64 // failed attempts
}

// between returns the figures of operations that were due between two times. Without a kind it
// returns those of all requests.
func (t *tally) between(from, to time.Time, kind string) (f opStats) {
	t.mu.Lock()
	defer t.mu.Unlock()

	within := func(at time.Time) bool { return !at.Before(from) && at.Before(to) }
	var took []time.Duration
	for k, all := range t.all {
		inTotal := kind == "" && k != kindWatch && k != kindProgress
		if k != kind && !inTotal {
			continue
		}
		for _, o := range all {
			if within(o.ended) {
				f.achieved++
			}
			if within(o.due) {
				took = append(took, o.ended.Sub(o.due))
			}
		}
		for _, at := range t.failed[k] {
			if within(at) {
				f.retries++
			}
		}
	}
	if len(took) == 0 {
		return f
	}

	slices.Sort(took)
	seconds := to.Sub(from).Seconds()
	f.offered = float64(len(took)) / seconds
	f.achieved /= seconds
	f.p50 = millis(percentile(took, 0.5))
	f.p99 = millis(percentile(took, 0.99))
	f.longest = millis(took[len(took)-1])
	return f
}
