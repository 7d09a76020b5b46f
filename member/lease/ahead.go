package lease

const (
	// maxAhead is the most leases for which deadlines are replicated ahead, because they may all be in one entry.
	maxAhead = 16 << 10
	// maxAheadTTL is the longest TTL, in seconds, for which a deadline is replicated ahead. etcd's Go client renews
	// after a third of the TTL, rounded up to its next tick of 0.5 s. For 11 s, that is 4 s, which needs an entry anyway.
	maxAheadTTL = 10
	// scannedPerMilli bounds how many leases extendAhead visits in a millisecond of the clock, however many entries there are.
	scannedPerMilli = 64
)

// extendAhead returns the leases whose deadline the entry for clock extends although no client has asked yet, once
// after each renewal. The next renewal then needs no entry if it comes within 3.5 s, as for a TTL of 10 s.
func (l *Lessor) extendAhead(clock int64) (ids []int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.byDeadline) > maxAhead {
		return nil
	}

	if clock-l.scanned < int64(len(l.byDeadline))/scannedPerMilli {
		return nil
	}
	l.scanned = clock

	for _, t := range l.byDeadline {
		if t.dueAhead(clock) {
			ids = append(ids, t.id)
		}
	}
	return ids
}

// dueAhead reports whether the entry for clock is the one that extends the lease as far as the bound on late expiry allows.
func (t *trackedLease) dueAhead(clock int64) bool {
	idle := !t.removed && !t.renewing
	if !idle || !t.keptAlive || t.ttl > maxAheadTTL {
		return false
	}

	// The replicated deadline may exceed the promise by a fifth of the TTL plus 0.5 s, and by 2.5 s at most.
	latest := t.promised + min(t.ttl*1000/5+500, 2500)
	inWindow := func(deadline int64) bool { return latest-clockInterval.Milliseconds() < deadline && deadline <= latest }
	return inWindow(clock+t.ttl*1000) && !inWindow(t.replicated)
}
