package token

import (
	"container/list"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// freeFailures is how many logins may fail before the next one is delayed. The delay is
	// firstDelay, and doubles with each further failure up to maxDelay.
	freeFailures = 3
	firstDelay   = 100 * time.Millisecond
	maxDelay     = 30 * time.Second
	// maxWait is how long a login waits for its delay at most. One that would have to wait
	// longer is refused, and may be tried again.
	maxWait = 4 * time.Second
	// failureTTL is how long after the last failure all are forgotten.
	failureTTL = 10 * time.Minute

	// maxWrong bounds the wrong passwords that a pair remembers.
	maxWrong = 8
	// maxPairs bounds each of the two lists of pairs with failures.
	maxPairs = 10_000
	// maxQueued bounds the logins of one pair at a time. maxDelayed bounds the logins of all
	// pairs that wait for a delay.
	maxQueued  = 1000
	maxDelayed = 1000
)

// ErrSlowed means that too many logins of this user from this source have failed, and that the
// next one would have to wait too long.
var ErrSlowed = errors.New("too many failed logins of this user from this address; try again in half a minute")

// Throttle delays the logins of a user from a source after some have failed. Each pair of user and
// source is counted separately. So nobody can keep a user from logging in from elsewhere, nor lock out
// other users behind the same address. One login of a pair runs at a time, so that parallel logins try
// no more passwords than sequential ones.
//
// A repeated wrong password is one guess, so a replica with an old password does not lock out those with the
// new one. A repeat still waits for the delay. Otherwise it would reveal, at no cost, what others have tried.
//
// Memory is bounded: the Throttle remembers only pairs that have failed. Those that are delayed have a
// list of their own, so that failures with random names do not push them out.
type Throttle struct {
	secret string // the key of the fingerprints

	mu      sync.Mutex
	pairs   map[pairKey]*pair
	idle    [2]list.List  // pairs without a login in progress, most recent first; indexed by pair.class
	delayed chan struct{} // semaphore for the logins that wait for their delay

	failed, waited, refused atomic.Int64
}

type pairKey [sha256.Size]byte

// A fingerprint is a keyed hash that identifies a guess within this process. "" means none.
type fingerprint string

// pair is a user and a source.
type pair struct {
	key pairKey
	sem chan struct{} // held by the login that is under way

	// The Throttle's lock guards the following fields.
	failures    int
	lastFailure time.Time     // time of the last failure
	inFlight    int           // logins in progress, including waiting ones
	element     *list.Element // its entry in Throttle.idle; nil while logins are in progress
	unchecked   fingerprint   // the latest password among the failures that was not checked
	wrong       []fingerprint // the latest wrong passwords, oldest first; a success does not clear them
}

// An Attempt is a login of a pair that has its turn.
type Attempt struct {
	t                *Throttle
	p                *pair
	tried, succeeded bool
	unchecked        fingerprint // see pair.unchecked
	guess            fingerprint // the password together with the stored hash
}

// NewThrottle returns a Throttle without failures.
func NewThrottle() *Throttle {
	return &Throttle{secret: rand.Text(), pairs: make(map[pairKey]*pair), delayed: make(chan struct{}, maxDelayed)}
}

// Counts returns how many logins failed, were delayed, and were refused.
func (t *Throttle) Counts() (failed, waited, refused int64) {
	return t.failed.Load(), t.waited.Load(), t.refused.Load()
}

// Enter waits until it is this login's turn and its delay is over. The caller must then call Leave.
// source is any string that differs between sources, "" for this host. Errors: ErrSlowed, ErrBusy,
// those of ctx.
func (t *Throttle) Enter(ctx context.Context, user, source string) (*Attempt, error) {
	p, err := t.enterPair(keyOf(user, source))
	if err != nil {
		t.refused.Add(1)
		return nil, err
	}

	a := &Attempt{t: t, p: p}
	select {
	case p.sem <- struct{}{}:
	case <-ctx.Done():
		t.leavePair(p)
		return nil, ctx.Err()
	}

	if err := t.waitDelay(ctx, p); err != nil {
		a.Leave()
		return nil, err
	}
	return a, nil
}

// Try must be called before the password is checked. Unless Right or Unchecked follows, the login counts as failed.
func (a *Attempt) Try() { a.tried = true }

// Repeats reports whether the pair has already failed with this password, which then needs no check. If not, and
// the login fails, the pair remembers the password. hash is the stored hash, or nil if there is none: a password
// that was wrong can be right after a change.
func (a *Attempt) Repeats(hash []byte, password string) bool {
	a.guess = a.fingerprint(hash, password)

	a.t.mu.Lock()
	defer a.t.mu.Unlock()
	return slices.Contains(a.p.wrong, a.guess)
}

// Unchecked says that the login ended before its password was checked, because it was canceled or the member
// was busy. That still uses up a guess: a cached password is accepted at once, so a client could cancel every
// slower attempt. But repeating the password is not another guess, so a client that retries is not delayed.
func (a *Attempt) Unchecked(password string) { a.unchecked = a.fingerprint(nil, password) }

func (a *Attempt) fingerprint(hash []byte, password string) fingerprint {
	stored := sha256.Sum256(hash) // of fixed length, so that it cannot run into the password
	mac := hmac.New(sha256.New, []byte(a.t.secret))
	mac.Write(a.p.key[:])
	mac.Write(stored[:])
	mac.Write([]byte(password[:min(len(password), maxPassword)]))
	return fingerprint(mac.Sum(nil))
}

// Right says that the password was right.
func (a *Attempt) Right() { a.succeeded = true }

// Leave counts the result, and gives the next login of the pair its turn.
func (a *Attempt) Leave() {
	a.t.mu.Lock()
	switch {
	case a.succeeded:
		a.p.reset()
	case a.unchecked != "":
		a.countUnchecked()
	case a.tried:
		a.countWrong()
	}
	a.t.mu.Unlock()
	<-a.p.sem
	a.t.leavePair(a.p)
}

// countWrong counts a failed login, and a guess unless it is a repeat. The caller holds the lock.
func (a *Attempt) countWrong() {
	a.t.failed.Add(1)
	if slices.Contains(a.p.wrong, a.guess) {
		return
	}

	a.p.countGuess()
	if a.guess != "" {
		a.p.rememberWrong(a.guess)
	}
}

// countUnchecked counts a password that was not checked, unless it is a retry. The caller holds the lock.
func (a *Attempt) countUnchecked() {
	if a.unchecked == a.p.unchecked {
		return
	}
	if a.p.unchecked != "" { // one of the two passwords is wrong
		a.t.failed.Add(1)
	}
	a.p.unchecked = a.unchecked
	a.p.countGuess()
}

func keyOf(user, source string) (k pairKey) {
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, uint64(len(user))) // writing to a hash cannot fail
	h.Write([]byte(user))
	h.Write([]byte(source))
	h.Sum(k[:0])
	return k
}

// enterPair adds a login to its pair, which it creates if it does not exist.
func (t *Throttle) enterPair(k pairKey) (*pair, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.pairs[k]
	if p == nil {
		p = &pair{key: k, sem: make(chan struct{}, 1)}
		t.pairs[k] = p
	}

	switch {
	case p.element != nil:
		t.idle[p.class()].Remove(p.element)
		p.element = nil
		if p.stale() {
			p.reset()
			p.wrong = nil
		}
	case p.inFlight >= maxQueued:
		return nil, ErrBusy
	case p.inFlight > 0 && time.Until(p.nextAllowed()) > 0:
		return nil, ErrSlowed // one is waiting already
	}

	p.inFlight++
	return p, nil
}

// leavePair removes a login from its pair. A pair without failures is forgotten. If there are too many
// others, the one with the oldest login is forgotten.
func (t *Throttle) leavePair(p *pair) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.inFlight--; p.inFlight > 0 {
		return
	}
	if p.failures == 0 && len(p.wrong) == 0 {
		delete(t.pairs, p.key)
		return
	}

	idle := &t.idle[p.class()]
	p.element = idle.PushFront(p)
	// Evict from the back while the list is too long, or its oldest pair is stale.
	for oldest := idle.Back(); oldest != nil && (idle.Len() > maxPairs || oldest.Value.(*pair).stale()); oldest = idle.Back() {
		delete(t.pairs, idle.Remove(oldest).(*pair).key)
	}
}

// waitDelay returns when the delay of a pair is over.
func (t *Throttle) waitDelay(ctx context.Context, p *pair) error {
	t.mu.Lock()
	allowedAt := p.nextAllowed()
	t.mu.Unlock()
	delay := time.Until(allowedAt)
	if delay <= 0 {
		return nil
	}

	deadline, bounded := ctx.Deadline()
	missesDeadline := bounded && deadline.Before(allowedAt)
	if delay > maxWait || missesDeadline {
		t.refused.Add(1)
		return ErrSlowed
	}
	select {
	case t.delayed <- struct{}{}:
		defer func() { <-t.delayed }()
	default:
		t.refused.Add(1)
		return ErrSlowed
	}

	t.waited.Add(1)
	if !wait.For(ctx, delay) {
		return ctx.Err()
	}
	return nil
}

func (p *pair) countGuess() {
	p.failures++
	p.lastFailure = time.Now()
}

func (p *pair) rememberWrong(guess fingerprint) {
	if len(p.wrong) == maxWrong {
		p.wrong = slices.Delete(p.wrong, 0, 1)
	}
	p.wrong = append(p.wrong, guess)
}

func (p *pair) reset() { p.failures, p.unchecked = 0, "" }

// class returns the list of idle pairs that the pair belongs to: 1 if its logins are delayed,
// otherwise 0.
func (p *pair) class() int {
	if p.failures < freeFailures {
		return 0
	}
	return 1
}

// stale reports whether the failures do not count any more.
func (p *pair) stale() bool { return time.Since(p.lastFailure) > failureTTL }

// nextAllowed returns when the next login may be tried.
func (p *pair) nextAllowed() time.Time {
	if p.failures < freeFailures {
		return p.lastFailure
	}
	b := wait.Backoff{Min: firstDelay, Max: maxDelay}
	return p.lastFailure.Add(b.Delay(p.failures - freeFailures))
}
