package token

import (
	"context"
	"encoding/base64"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/fair"
)

func hashOf(t *testing.T, p *Passwords, password string) []byte {
	t.Helper()
	text, err := p.Hash(t.Context(), password)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

func TestPasswords_check(t *testing.T) {
	p := NewPasswords(MinCost)
	for _, password := range []string{"", "secret", strings.Repeat("x", maxPassword), "\x00\xff"} {
		hash := hashOf(t, p, password)
		if cost, err := bcrypt.Cost(hash); err != nil || cost != MinCost {
			t.Error(cost, err)
		}
		for _, attempt := range []string{"", "secret", "secret ", strings.Repeat("x", maxPassword), strings.Repeat("x", maxPassword+1), "\x00\xff"} {
			if ok, err := p.Check(t.Context(), hash, attempt); err != nil || ok != (attempt == password) {
				t.Errorf("%q for %q: %t, %v", attempt, password, ok, err)
			}
		}
	}
	if _, err := p.Hash(t.Context(), strings.Repeat("x", maxPassword+1)); !errors.Is(err, ErrPasswordTooLong) {
		t.Error(err)
	}
}

// Checking the password of an unknown user takes as much bcrypt work as checking a wrong password.
func TestPasswords_unknownUserCostsTheSame(t *testing.T) {
	for cost := MinCost; cost <= MinCost+2; cost++ {
		p := NewPasswords(cost)
		if got, err := bcrypt.Cost(p.dummyHash); err != nil || got != cost {
			t.Errorf("cost %d: %d, %v", cost, got, err)
		}
		if err := bcrypt.CompareHashAndPassword(p.dummyHash, []byte("x")); !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
			t.Errorf("the dummy hash was not compared in full: %v", err)
		}
		for _, password := range []string{"", "x", strings.Repeat("x", 100)} {
			if ok, err := p.Check(t.Context(), nil, password); ok || err != nil {
				t.Errorf("%q was not rejected for an unknown user: %t, %v", password, ok, err)
			}
		}
	}
}

// fillSlots takes all bcrypt slots, and fills the queue of the source "" until the test ends.
func fillSlots(t *testing.T, p *Passwords) {
	for range p.slots.Seats {
		if err := p.slots.Begin(t.Context(), fair.Flow{}); err != nil {
			t.Fatal(err)
		}
	}

	var waiting sync.WaitGroup
	t.Cleanup(waiting.Wait)
	var full atomic.Bool
	// Begin blocks while the queue has space, so the first call that returns shows that it is full.
	for !full.Load() {
		waiting.Go(func() {
			_ = p.slots.Begin(t.Context(), fair.Flow{})
			full.Store(true)
		})
		runtime.Gosched()
	}
}

func TestPasswords_bounds(t *testing.T) {
	p := NewPasswords(MinCost)
	fillSlots(t, p)
	if _, err := p.Check(t.Context(), nil, "x"); !errors.Is(err, ErrBusy) {
		t.Errorf("with a full queue: %v", err)
	}
	ctx, cancel := context.WithTimeout(auth.WithSource(t.Context(), "10.0.0.1"), 10*time.Millisecond)
	defer cancel()
	if _, err := p.Check(ctx, nil, "x"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("another source must wait for its turn: %v", err)
	}
}

func TestLogins_bcryptOnce(t *testing.T) {
	p := NewPasswords(MinCost)
	l := NewLogins(p)
	hash := hashOf(t, p, "secret")

	var wg sync.WaitGroup
	var tokens sync.Map
	for range 50 {
		wg.Go(func() {
			login, err := l.Enter(t.Context(), "u", hash, "secret")
			if err != nil || login == nil {
				t.Error(login, err)
				return
			}
			defer login.Leave()
			if login.Token == "" {
				login.Token = New()
			}
			tokens.Store(login.Token, true)
		})
	}
	wg.Wait()

	n := 0
	tokens.Range(func(any, any) bool { n++; return true })
	if n != 1 {
		t.Errorf("50 concurrent logins got %d tokens, want 1", n)
	}

	fillSlots(t, p) // no password can be checked any more
	enter := func(user string, hash []byte, password string) error {
		login, err := l.Enter(t.Context(), user, hash, password)
		if login != nil {
			login.Leave()
		}
		return err
	}
	if err := enter("u", hash, "secret"); err != nil {
		t.Errorf("a cached login: %v", err)
	}

	changedHash := append([]byte{}, hash...)
	changedHash[20] ^= 1
	for name, err := range map[string]error{
		"another password": enter("u", hash, "secret2"), "another user": enter("v", hash, "secret"),
		"a new password": enter("u", changedHash, "secret"),
	} {
		if !errors.Is(err, ErrBusy) {
			t.Errorf("%s is not checked: %v", name, err)
		}
	}
}

// A wrong password is not cached, and the cache is bounded.
func TestLogins_bounds(t *testing.T) {
	p := NewPasswords(MinCost)
	l := NewLogins(p)
	hash := hashOf(t, p, "secret")
	for range 2 {
		if login, err := l.Enter(t.Context(), "u", hash, "wrong"); login != nil || err != nil {
			t.Fatal(login, err)
		}
	}
	if len(l.young)+len(l.old) != 0 {
		t.Error("a wrong password is cached")
	}

	for i := range 3 * maxLogins {
		l.find(loginKey{byte(i), byte(i >> 8), byte(i >> 16)})
	}
	if n := len(l.young) + len(l.old); n > 2*maxLogins {
		t.Errorf("%d logins are cached", n)
	}
}

func TestLogins_compareOnlyFirst72Bytes(t *testing.T) {
	p := NewPasswords(MinCost)
	password := strings.Repeat("x", maxPassword)
	hash := hashOf(t, p, password)
	for attempt, want := range map[string]bool{password + "more": true, password[1:]: false, password[1:] + "more": false} {
		login, err := NewLogins(p).Enter(t.Context(), "alice", hash, attempt)
		if err != nil || (login != nil) != want {
			t.Errorf("%q: got %v, %v; want success: %t", attempt, login, err, want)
		}
	}
}
