package shares

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// burst is how much unused allowance a caller may accumulate and then use at once.
	burst = time.Second
	// maxWait is how long a request may be delayed to stay within a limit. Clients handle a slow response
	// better than an error, so only requests that would wait longer are refused.
	maxWait = time.Second
	// maxDebt bounds how long a caller is refused after a response that far exceeded its limit.
	maxDebt = time.Minute
)

// Sizes returns how many bytes of a message are about keys with a prefix.
type Sizes func(prefix []byte) int

// A Request describes a request to a Limiter.
type Request struct {
	Caller Caller
	Roles  []string // of the caller
	Write  bool
	Bytes  Sizes
	// Touches reports whether the request counts for a key with a prefix. It may block.
	Touches func(prefix []byte) bool
}

// A LimitError refuses a request.
type LimitError struct {
	Limit *conclavepb.Limit
	What  string // the exceeded rate, such as "100 writes"
}

// Error names the limit.
func (e *LimitError) Error() string {
	return fmt.Sprintf("%s may have %s a second on each member", e.Limit.GetSubject().Text(), e.What)
}

// A Limiter enforces the limits of a cluster on one member. Requests that match no limit do not wait for each
// other.
type Limiter struct {
	limits atomic.Pointer[limitSet]
	mu     sync.Mutex // guards what is used of the limits
}

// A limitSet indexes the limits by subject. It is immutable, and replaced as a whole.
type limitSet struct {
	users, roles map[string]*limit
	prefixes     []*limit
	all          []*limit
}

// limit is one limit and its usage. A role's limit applies to each user separately, and has a pace for each.
// Other limits have one pace.
type limit struct {
	*conclavepb.Limit
	paces            map[string]*pace
	sweepAt          int // number of paces at which those of inactive users are dropped
	delayed, refused uint64
}

// A pace has, for each rate, the time at which all requests so far are within it. That is the theoretical
// arrival time of the generic cell rate algorithm (ITU-T I.371).
type pace [3]time.Time

// The rates of a limit.
const (
	reads = iota
	writes
	inBytes
)

// perSecond returns how much a limit allows in a second. 0: any number.
func (o *limit) perSecond(rate int) uint64 {
	return [...]uint64{o.GetReads(), o.GetWrites(), o.GetBytes()}[rate]
}

// Set replaces the limits. Unchanged limits keep their usage. Calls must not overlap.
func (l *Limiter) Set(list []*conclavepb.Limit) {
	old := make(map[*conclavepb.Limit]*limit)
	for _, lim := range l.all() {
		old[lim.Limit] = lim
	}

	next := &limitSet{users: make(map[string]*limit), roles: make(map[string]*limit)}
	for _, spec := range list {
		lim := old[spec]
		if lim == nil {
			lim = &limit{Limit: spec, paces: make(map[string]*pace), sweepAt: minSweepSize}
		}
		next.all = append(next.all, lim)
		switch subject := spec.GetSubject().GetOf().(type) {
		case *conclavepb.LimitSubject_User:
			next.users[subject.User] = lim
		case *conclavepb.LimitSubject_Role:
			next.roles[subject.Role] = lim
		default:
			next.prefixes = append(next.prefixes, lim)
		}
	}

	l.limits.Store(next)
}

func (l *Limiter) all() []*limit {
	if current := l.limits.Load(); current != nil {
		return current.all
	}
	return nil
}

// States returns how often each limit was enforced, in the order of Set.
func (l *Limiter) States() []*conclavepb.LimitState {
	l.mu.Lock()
	defer l.mu.Unlock()
	var states []*conclavepb.LimitState
	for _, o := range l.all() {
		states = append(states, &conclavepb.LimitState{Limit: o.Limit, Delayed: o.delayed, Refused: o.refused})
	}
	return states
}

// Admit waits until a request is within all limits. Errors: *LimitError, and that of ctx. answered counts the
// bytes of a response, which delay later requests; it is nil if the request matches no limit. over has the
// report-only limits that are exceeded.
func (l *Limiter) Admit(ctx context.Context, r Request) (answered func(Sizes), over []*conclavepb.Limit, err error) {
	limits := l.matching(r)
	if len(limits) == 0 {
		return nil, nil, nil
	}

	wait, over, err := l.reserve(ctx, limits, r, time.Now())
	if err != nil {
		return nil, nil, err
	}
	answered = func(n Sizes) { l.chargeResponse(limits, r.Caller, n) }

	if wait <= 0 {
		return answered, over, nil
	}
	select {
	case <-time.After(wait):
		return answered, over, nil
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
}

func (l *Limiter) chargeResponse(limits []*limit, c Caller, bytes Sizes) {
	for _, o := range limits {
		if o.GetBytes() > 0 {
			n := bytes(o.GetSubject().GetPrefix()) // may take long
			l.mu.Lock()
			o.take(c, inBytes, n, time.Now())
			l.mu.Unlock()
		}
	}
}

// reserve counts a request at once, and returns how long it has to wait. A refused one counts only as
// refused.
func (l *Limiter) reserve(ctx context.Context, limits []*limit, r Request, now time.Time) (wait time.Duration, over []*conclavepb.Limit, err error) {
	maxWait := maxWait
	if deadline, ok := ctx.Deadline(); ok {
		maxWait = max(min(maxWait, deadline.Sub(now)/2), 0)
	}
	requestRate := reads
	if r.Write {
		requestRate = writes
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	// Check all limits before charging any, so that a refused request uses none of them.
	delays := make([]time.Duration, len(limits))
	for i, lim := range limits {
		slowest := requestRate
		if delays[i] = lim.wait(r.Caller, requestRate, now); lim.wait(r.Caller, inBytes, now) > delays[i] {
			slowest = inBytes
			delays[i] = lim.wait(r.Caller, inBytes, now)
		}
		if delays[i] > maxWait && !lim.GetReportOnly() {
			lim.refused++
			return 0, nil, &LimitError{lim.Limit, fmt.Sprint(lim.perSecond(slowest), [...]string{" reads", " writes", " bytes"}[slowest])}
		}
	}

	for i, lim := range limits {
		switch {
		case delays[i] <= 0:
		case !lim.GetReportOnly():
			wait = max(wait, delays[i])
			lim.delayed++
		default:
			over = append(over, lim.Limit)
			if delays[i] > maxWait { // refused, it would use nothing of the limit
				lim.refused++
				continue
			}
			lim.delayed++
		}
		lim.take(r.Caller, requestRate, 1, now)
		lim.take(r.Caller, inBytes, r.Bytes(lim.GetSubject().GetPrefix()), now)
	}
	return wait, over, nil
}

// matching returns the limits of a request. A user's own limit replaces those of its roles.
func (l *Limiter) matching(r Request) (found []*limit) {
	all := l.limits.Load()
	if all == nil {
		return nil
	}

	if own := all.users[r.Caller.Name]; own != nil {
		found = append(found, own)
	} else {
		for _, role := range r.Roles {
			if o := all.roles[role]; o != nil {
				found = append(found, o)
			}
		}
	}

	for _, o := range all.prefixes {
		if r.Touches(o.GetSubject().GetPrefix()) {
			found = append(found, o)
		}
	}
	return found
}

// minSweepSize is the number of users of a role's limit from which inactive ones are forgotten.
const minSweepSize = 1000

func (o *limit) pace(c Caller, now time.Time) *pace {
	name := ""
	if o.GetSubject().GetRole() != "" {
		name = c.Name
	}

	p := o.paces[name]
	if p == nil {
		if len(o.paces) >= o.sweepAt {
			for user, p := range o.paces { // with maps.DeleteFunc, Go 1.26 cannot compile this for fuzzing
				if !slices.ContainsFunc(p[:], now.Before) {
					delete(o.paces, user)
				}
			}
			o.sweepAt = max(minSweepSize, 2*len(o.paces))
		}
		p = &pace{}
		o.paces[name] = p
	}
	return p
}

// wait returns how long a request has to wait to be within a rate. That does not depend on its own size,
// because a large request would otherwise never be served.
func (o *limit) wait(c Caller, rate int, now time.Time) time.Duration {
	perSecond := o.perSecond(rate)
	if perSecond == 0 {
		return 0
	}
	unitInterval := time.Second / time.Duration(min(perSecond, uint64(time.Second)))
	return max(o.pace(c, now)[rate].Sub(now), 0) + unitInterval - burst
}

// take counts n more for a rate.
func (o *limit) take(c Caller, rate, n int, now time.Time) {
	perSecond := o.perSecond(rate)
	if perSecond == 0 || n == 0 {
		return
	}
	arrival := &o.pace(c, now)[rate]
	if arrival.Before(now) {
		*arrival = now
	}
	seconds := min(float64(n)/float64(perSecond), maxDebt.Seconds())
	*arrival = arrival.Add(time.Duration(seconds * float64(time.Second)))
	if latest := now.Add(maxDebt); arrival.After(latest) {
		*arrival = latest
	}
}
