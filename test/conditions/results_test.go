//go:build linux

package conditions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A series is the requests of one kind by one client. Only record is safe for concurrent use.
type series struct {
	name     string
	mu       sync.Mutex
	requests []request // in the order of their ends
}

type request struct {
	start, end time.Time
	err        error
}

func (s *series) record(send func() error) {
	began := time.Now()
	err := send()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, request{began, time.Now(), err})
}

func (s *series) failures() (failures []error) {
	for _, r := range s.requests {
		if r.err != nil {
			failures = append(failures, r.err)
		}
	}
	return failures
}

// longestWait returns the longest time from the start of a request until the next success at or after
// its end. Without such a success, the wait lasts until the end of the series.
func (s *series) longestWait() (longest time.Duration) {
	var served time.Time
	for _, r := range slices.Backward(s.requests) {
		if r.err == nil || served.IsZero() {
			served = r.end
		}
		longest = max(longest, served.Sub(r.start))
	}
	return longest
}

func (s *series) String() string {
	text := fmt.Sprintf("%s: %d requests, longest wait %v", s.name, len(s.requests), s.longestWait().Round(ms))
	if failures := s.failures(); len(failures) > 0 {
		text += fmt.Sprintf(", %d failed, the first with: %v", len(failures), failures[0])
	}
	return text
}

// A result is how one system did in one row.
type result struct {
	elections   int
	failed      int
	lostLeases  int
	longestWait time.Duration
	largeStored int
	exits       int
}

// summarize returns the median of each measure, but counts every exit. It returns nil if a round has failed.
func summarize(rounds []*result) *result {
	if slices.Contains(rounds, nil) {
		return nil
	}

	summary := &result{
		elections:   median(rounds, func(r *result) int { return r.elections }),
		failed:      median(rounds, func(r *result) int { return r.failed }),
		lostLeases:  median(rounds, func(r *result) int { return r.lostLeases }),
		longestWait: median(rounds, func(r *result) time.Duration { return r.longestWait }),
		largeStored: median(rounds, func(r *result) int { return r.largeStored }),
	}
	for _, r := range rounds {
		summary.exits += r.exits
	}
	return summary
}

func median[T cmp.Ordered](rounds []*result, measure func(*result) T) T {
	var values []T
	for _, r := range rounds {
		values = append(values, measure(r))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// clearlyWorse applies the rule in the package comment, and lists the measures that break it.
func clearlyWorse(conclave, etcd result) (measures []string) {
	if conclave.elections > 2*etcd.elections+1 {
		measures = append(measures, "elections")
	}
	if conclave.failed > etcd.failed*3/2+10 {
		measures = append(measures, "failed requests")
	}
	if conclave.lostLeases > etcd.lostLeases+1 {
		measures = append(measures, "lost leases")
	}
	if conclave.longestWait > etcd.longestWait*3/2+time.Second {
		measures = append(measures, "longest wait")
	}
	if conclave.largeStored < etcd.largeStored/2-1 {
		measures = append(measures, fmt.Sprintf("1 MB values stored (%d / %d)", conclave.largeStored, etcd.largeStored))
	}
	if conclave.exits > etcd.exits {
		measures = append(measures, fmt.Sprintf("exits (%d / %d)", conclave.exits, etcd.exits))
	}

	return measures
}

const tableHeader = `Each cell is conclave / etcd.

| Row | Conditions | Elections | Failed requests | Lost leases | Longest wait (s) | Clearly worse |
|---|---|---|---|---|---|---|`

// tableLine formats a row. A result is nil if its run failed.
func tableLine(r row, conclave, etcd *result) string {
	if conclave == nil || etcd == nil {
		return fmt.Sprintf("| %s | %s | | | | | **unknown: the run failed** |", r.name, r)
	}

	worse := "no"
	if measures := clearlyWorse(*conclave, *etcd); len(measures) > 0 {
		worse = "**" + strings.Join(measures, ", ") + "**"
	}
	return fmt.Sprintf("| %s | %s | %d / %d | %d / %d | %d / %d | %.1f / %.1f | %s |", r.name, r,
		conclave.elections, etcd.elections,
		conclave.failed, etcd.failed,
		conclave.lostLeases, etcd.lostLeases,
		conclave.longestWait.Seconds(), etcd.longestWait.Seconds(),
		worse)
}

func TestClearlyWorse_limits(t *testing.T) {
	etcd := result{elections: 1, failed: 20, lostLeases: 2, longestWait: 2 * time.Second, largeStored: 10}

	within := result{elections: 3, failed: 40, lostLeases: 3, longestWait: 4 * time.Second, largeStored: 4}
	if got := clearlyWorse(within, etcd); len(got) != 0 {
		t.Errorf("at the limits: got %q, want none", got)
	}

	beyond := result{elections: 4, failed: 41, lostLeases: 4, longestWait: 4001 * ms, largeStored: 3, exits: 1}
	if got := clearlyWorse(beyond, etcd); len(got) != 6 {
		t.Errorf("beyond the limits: got %q, want all six measures", got)
	}
}

func TestSummarize_mediansButEveryExit(t *testing.T) {
	rounds := []*result{
		{elections: 9, failed: 2, lostLeases: 0, longestWait: 3 * ms, largeStored: 4, exits: 1},
		{elections: 1, failed: 90, lostLeases: 2, longestWait: 1 * ms, largeStored: 5},
		{elections: 0, failed: 1, lostLeases: 9, longestWait: 9 * ms, largeStored: 0},
	}
	want := result{elections: 1, failed: 2, lostLeases: 2, longestWait: 3 * ms, largeStored: 4, exits: 1}
	if got := summarize(rounds); *got != want {
		t.Errorf("got %+v, want %+v", *got, want)
	}

	if got := summarize(append(rounds, nil)); got != nil {
		t.Errorf("with a failed round: got %+v, want no result", *got)
	}
}

func TestLongestWait_spansFailures(t *testing.T) {
	succeeded := func(began, ended int64) request { return request{time.Unix(began, 0), time.Unix(ended, 0), nil} }
	failed := func(began, ended int64) request {
		return request{time.Unix(began, 0), time.Unix(ended, 0), context.DeadlineExceeded}
	}

	for name, requests := range map[string][]request{
		"a slow request": {succeeded(2, 3), succeeded(1, 8), succeeded(9, 10)},
		"an outage":      {failed(1, 2), failed(4, 5), succeeded(7, 8), succeeded(9, 10)},
		"no recovery":    {succeeded(0, 1), failed(1, 2), failed(7, 8)},
	} {
		s := series{requests: requests}
		if got := s.longestWait(); got != 7*time.Second {
			t.Errorf("%s: got %v, want 7s", name, got)
		}
	}
}
