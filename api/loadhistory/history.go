package loadhistory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// interval is the time between two samples.
	interval = 10 * time.Second
	// window is how long a step is kept.
	window = 15 * time.Minute
	// mergeDelay is how long Merge waits for all members to record a step.
	mergeDelay = time.Second
)

// Requests is a number of requests, and the time that they took in total.
type Requests struct {
	Count   float64 `json:"count"`
	Seconds float64 `json:"seconds"`
}

// Sample is a member's state at one moment. Its requests are those since the member started.
type Sample struct {
	Reads, Writes Requests
	Size, InUse   int64 // of the database, in bytes
}

// Step is a member's load between two samples. Members exchange it as JSON.
type Step struct {
	End int64 `json:"end"` // in seconds since 1970
	// Reads and Writes are averages per second.
	Reads  Requests `json:"reads"`
	Writes Requests `json:"writes"`
	Size   int64    `json:"size"`
	InUse  int64    `json:"in_use"`
}

// Recorder holds the steps of one member. The zero value is ready to use.
type Recorder struct {
	mu    sync.Mutex
	steps []Step // the oldest first
}

// Run records a step every interval, until ctx is done.
func (r *Recorder) Run(ctx context.Context, sample func() Sample) {
	last := sample()
	lastAt := time.Now()
	// Wake at multiples of interval, so that the steps of all members line up. Skip a multiple that is less than settle away.
	for wait.For(ctx, time.Until(time.Now().Add(mergeDelay).Truncate(interval).Add(interval))) {
		s := sample()
		now := time.Now()
		seconds := now.Sub(lastAt).Seconds()
		r.add(Step{
			End: now.Round(interval).Unix(), Size: s.Size, InUse: s.InUse,
			Reads: s.Reads.since(last.Reads, seconds), Writes: s.Writes.since(last.Writes, seconds),
		})
		last = s
		lastAt = now
	}
}

func (r Requests) since(before Requests, seconds float64) Requests {
	return Requests{(r.Count - before.Count) / seconds, (r.Seconds - before.Seconds) / seconds}
}

// add appends a step. It drops those that are too old and, if the clock was set back, too new.
func (r *Recorder) add(s Step) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.steps = append(slices.DeleteFunc(r.steps, func(old Step) bool {
		return old.End >= s.End || old.End <= s.End-int64(window.Seconds())
	}), s)
}

// Steps returns a copy of the recorded steps.
func (r *Recorder) Steps() []Step {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.steps)
}

// Merge combines the steps of several members into the history of their cluster.
func Merge(now time.Time, steps []Step) *conclavepb.History {
	newest := now.Add(-mergeDelay)
	sums := map[int64]Step{}
	for _, s := range steps {
		if s.End > newest.Unix() || s.End <= newest.Add(-window).Unix() {
			continue
		}
		sum := sums[s.End]
		sums[s.End] = Step{
			Reads: sum.Reads.plus(s.Reads), Writes: sum.Writes.plus(s.Writes),
			Size: max(sum.Size, s.Size), InUse: max(sum.InUse, s.InUse),
		}
	}

	h := &conclavepb.History{StepSeconds: int32(interval / time.Second)}
	for _, end := range slices.Sorted(maps.Keys(sums)) {
		s := sums[end]
		h.Points = append(h.Points, &conclavepb.HistoryPoint{
			Time: end, DbSize: s.Size, DbSizeInUse: s.InUse,
			ReadsPerSecond: s.Reads.Count, ReadSeconds: s.Reads.mean(),
			WritesPerSecond: s.Writes.Count, WriteSeconds: s.Writes.mean(),
		})
	}
	return h
}

func (r Requests) plus(o Requests) Requests {
	return Requests{r.Count + o.Count, r.Seconds + o.Seconds}
}

// mean returns the mean latency in seconds, nil without requests.
func (r Requests) mean() *float64 {
	if r.Count <= 0 {
		return nil
	}
	return new(r.Seconds / r.Count)
}
