//go:build linux

package robustness

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

const (
	// termEndSlack and two commits are the end of a term, which docs/guarantees.md counts as time without a leader.
	termEndSlack = 35 * time.Millisecond
	// probeGap is the longest time without a committed probe in which the leader counts as working.
	probeGap = 400 * time.Millisecond
	// maxExpiryDelay is the documented 250 ms, and an allowance for a busy machine.
	maxExpiryDelay = time.Second
)

// leaseBound is the time with a leader after which docs/guarantees.md says that a lease has expired.
func leaseBound(ttl time.Duration) time.Duration { return ttl*5/4 + 4*time.Second }

// A leaseAck is a response to a grant or a renewal.
type leaseAck struct {
	span
	TTL time.Duration
}

// A leaseRecord is one lease as its holder saw it.
type leaseRecord struct {
	ID       int64
	TTL      time.Duration
	Kept     bool          // the holder never stops renewing it
	Promises []leaseAck    // the grant, then the renewals
	Unknown  bool          // a renewal is in progress or had no response, so it may take effect at any time
	Attached time.Duration // when its key was written; 0 if that is not known
	NotFound time.Duration // when a response said that it does not exist; 0 if none did
}

// A leaseProbe is a transaction that writes, which shows that there is a leader, and reads which leases have keys.
type leaseProbe struct {
	span
	Term  uint64
	Alive []int64
}

type leaseHistory struct {
	Leases []*leaseRecord
	Probes []leaseProbe
}

// A leaderPeriod is a time in which one leader is known to have worked.
type leaderPeriod struct {
	from, until time.Duration
	commit      time.Duration // of its slowest probe
}

// leaderPeriodsOf returns the periods that the probes prove. The probes are ordered by their calls.
func leaderPeriodsOf(probes []leaseProbe) (periods []leaderPeriod) {
	for len(probes) > 0 {
		// A run is a series of probes in one term, with no gap above probeGap.
		n := 1
		for n < len(probes) && probes[n].Term == probes[0].Term && probes[n].Return-probes[n-1].Call <= probeGap {
			n++
		}
		run := probes[:n]
		probes = probes[n:]

		// The first probes may have been committed before the term that their responses name.
		first := slices.IndexFunc(run, func(p leaseProbe) bool { return p.Call >= run[0].Return })
		if first < 0 {
			continue
		}

		period := leaderPeriod{from: run[first].Return}
		last := run[n-1]
		for _, p := range run[first:] {
			period.commit = max(period.commit, p.Return-p.Call)
		}
		period.until = last.Call - termEndSlack - 2*(last.Return-last.Call)
		periods = append(periods, period)
	}
	return periods
}

// check verifies that no lease expired early or later than the bound, and that a lease whose holder
// kept renewing it did not expire at all.
func (h *leaseHistory) check() error {
	probes := slices.SortedFunc(slices.Values(h.Probes), func(a, b leaseProbe) int { return cmp.Compare(a.Call, b.Call) })
	periods := leaderPeriodsOf(probes)

	expired := 0
	remaining := 0
	for _, l := range h.Leases {
		lastSeen, goneAt := l.observed(probes)
		if err := cmp.Or(l.checkEarly(goneAt), l.checkLate(lastSeen, periods)); err != nil {
			return fmt.Errorf("lease %x with a TTL of %v: %w", l.ID, l.TTL, err)
		}
		switch {
		case l.Kept || l.Attached == 0:
		case goneAt == 0:
			remaining++
		case !l.Unknown && lastSeen > 0:
			expired++
		}
	}

	if remaining > 0 || expired == 0 || len(periods) == 0 {
		return fmt.Errorf("%w: %d leases expired and %d remain, in %d terms", errIncomplete, expired, remaining, len(periods))
	}
	return nil
}

// observed returns the last time at which the lease certainly existed, and the first at which it
// certainly did not. Each is 0 if there is none.
func (l *leaseRecord) observed(probes []leaseProbe) (lastSeen, goneAt time.Duration) {
	goneAt = l.NotFound
	for _, p := range probes {
		switch {
		case l.Attached == 0 || p.Call < l.Attached:
		case slices.Contains(p.Alive, l.ID):
			lastSeen = p.Call
		case goneAt == 0 || p.Return < goneAt:
			goneAt = p.Return
		}
	}
	return lastSeen, goneAt
}

func (l *leaseRecord) checkEarly(goneAt time.Duration) error {
	if goneAt == 0 {
		return nil
	}
	for _, p := range l.Promises {
		if goneAt < p.Call+p.TTL {
			return fmt.Errorf("expired early: it was gone at %v, but a request at %v got %v", goneAt, p.Call, p.TTL)
		}
	}
	if l.Kept {
		return fmt.Errorf("gone at %v, although its holder kept renewing it", goneAt)
	}
	return nil
}

func (l *leaseRecord) checkLate(lastSeen time.Duration, periods []leaderPeriod) error {
	if l.Unknown {
		return nil
	}

	granted := l.Promises[0].Call
	renewed := l.Promises[len(l.Promises)-1].Return
	var timeWithLeader, commit time.Duration
	for _, period := range periods {
		overlap := min(lastSeen, period.until) - max(renewed, period.from)
		if overlap <= 0 {
			continue
		}

		// An expiry needs two confirmations and a commit, and may wait for the one before it.
		if period.from <= granted && overlap > l.TTL+maxExpiryDelay+4*period.commit {
			return fmt.Errorf("expired late under one leader: it existed %v after its last renewal at %v", overlap, renewed)
		}
		timeWithLeader += overlap
		commit = period.commit
	}

	if timeWithLeader > leaseBound(l.TTL)+4*commit {
		return fmt.Errorf("expired late: it existed at %v, after %v with a leader since its last renewal at %v", lastSeen, timeWithLeader, renewed)
	}
	return nil
}

// probedLeases returns 30 seconds in which lease 1 is renewed at 1 s and exists until expiry, and lease 2
// is kept. termAt returns 0 for times without a leader.
func probedLeases(expiry time.Duration, termAt func(time.Duration) uint64) *leaseHistory {
	promise := func(at int) leaseAck { return leaseAck{span{millis(at), millis(at + 5)}, 2 * time.Second} }
	h := &leaseHistory{Leases: []*leaseRecord{
		{ID: 1, TTL: 2 * time.Second, Promises: []leaseAck{promise(200), promise(1000)}, Attached: millis(210)},
		{ID: 2, TTL: 2 * time.Second, Promises: []leaseAck{promise(200)}, Attached: millis(210), Kept: true, Unknown: true},
	}}
	for at := millis(25); at < 30*time.Second; at += millis(25) {
		p := leaseProbe{span: span{at, at + millis(2)}, Term: termAt(at), Alive: []int64{2}}
		if at < expiry {
			p.Alive = []int64{1, 2}
		}
		if p.Term != 0 {
			h.Probes = append(h.Probes, p)
		}
	}
	return h
}

func TestLeaseChecker_falsifiedHistory(t *testing.T) {
	stable := func(time.Duration) uint64 { return 1 }
	moving := func(at time.Duration) uint64 { return 1 + uint64(at/millis(500)) }
	outage := func(at time.Duration) uint64 {
		if at > 2*time.Second && at < 20*time.Second {
			return 0
		}
		return 1 + uint64(at/(20*time.Second))
	}

	for _, h := range []*leaseHistory{probedLeases(millis(7000), moving), probedLeases(millis(23_000), outage)} {
		if err := h.check(); err != nil {
			t.Errorf("an expiry within the bound is rejected: %v", err)
		}
	}

	valid := func() *leaseHistory { return probedLeases(millis(3200), stable) }
	expectMutationsRejected(t, valid, (*leaseHistory).check, []mutation[leaseHistory]{
		{"lost renewal", "expired early", func(h *leaseHistory) { *h = *probedLeases(millis(2950), moving) }},
		{"early refusal", "expired early", func(h *leaseHistory) { h.Leases[0].NotFound = millis(2950) }},
		{"late", "late under one leader", func(h *leaseHistory) { *h = *probedLeases(millis(4100), stable) }},
		{"late while leadership moves", "expired late:", func(h *leaseHistory) { *h = *probedLeases(millis(10_000), moving) }},
		{"late after an outage", "expired late:", func(h *leaseHistory) { *h = *probedLeases(millis(26_000), outage) }},
		{"kept lease lost", "kept renewing", func(h *leaseHistory) { h.Probes[len(h.Probes)-1].Alive = nil }},
		{"no expiry seen", "incomplete", func(h *leaseHistory) { h.Probes = h.Probes[:100] }},
	})
}
