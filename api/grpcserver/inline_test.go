package grpcserver

import (
	"bufio"
	"context"
	"testing"
	"time"
)

// A slow inline handler, which runs on the connection's reader goroutine, does not block other calls
// and can still be canceled.
func TestInline_longHandler(t *testing.T) {
	entered := make(chan struct{})
	leave := make(chan struct{})
	f := start(t, &service{call: func(ctx context.Context, m *message) (*message, error) {
		switch string(m.Value) {
		case "wait":
			entered <- struct{}{}
			<-leave
		case "cancel":
			entered <- struct{}{}
			<-ctx.Done()
			leave <- struct{}{}
		}
		return m, nil
	}}, nil)

	c := f.client(t)
	mustCall := func(payload string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := invoke(ctx, c, []byte(payload)); err != nil {
			t.Errorf("call %q: %v", payload, err)
		}
	}

	for range 3 {
		// Make enough sequential calls for the next handler to run inline, even after a slow one.
		for range slowPenalty + 2*inlineAfter {
			mustCall("short")
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			mustCall("wait")
		}()
		<-entered
		mustCall("beside")
		leave <- struct{}{}
		<-done

		for range slowPenalty + 2*inlineAfter {
			mustCall("short")
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _, _ = invoke(ctx, c, []byte("cancel")) }()
		<-entered
		cancel()
		<-leave
	}
}

// Nearly all calls run inline if few handlers are slow, and nearly none if all are slow.
func TestInline_shareOfCallsOnTheReader(t *testing.T) {
	const calls = 10_000
	for _, c := range []struct{ longEvery, least, most int }{
		{longEvery: 300, least: calls * 99 / 100, most: calls},
		{longEvery: 1, least: 1, most: calls / 100},
	} {
		k := &conn{calls: map[uint32]*call{1: {}}, reader: new(bufio.Reader)}
		inlined := 0
		for i := 1; i <= calls; i++ {
			if !k.sequential() {
				continue
			}
			if inlined++; i%c.longEvery == 0 {
				k.penalizeSlow()
			}
		}

		if inlined < c.least || inlined > c.most {
			t.Errorf("one call in %d is slow: %d of %d ran inline, want %d to %d", c.longEvery, inlined, calls, c.least, c.most)
		}
	}
}
