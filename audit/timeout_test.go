package audit

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A blocked output counts as a write failure: requests that need a record are rejected, and Close still
// returns. No record is duplicated or lost when the output recovers.
func TestLog_stalledOutput(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	h := &faultySink{}
	stalls := &timeoutSink{sink: h, timeout: 50 * time.Millisecond}
	l := newTestLog(t, h, true, func(*queue) {})
	closeLog(t, l)
	l = &Log{level: All, failClosed: true, queue: newQueue(), sink: stalls, chain: l.chain, stop: make(chan struct{})}
	l.head.Store(&Head{})
	l.anchors.start(l, Options{AnchorEvery: time.Hour})
	l.writer.Go(l.writeLoop)

	h.set(gate, false)
	if err := sendRequest(l, "a"); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "requests are refused", func() bool { return errors.Is(sendRequest(l, "b"), ErrUnavailable) })

	h.set(nil, false)
	close(gate)
	testkit.Until(t, "requests are taken again", func() bool { return sendRequest(l, "c") == nil })
	// Yw== is the key "c" in base64.
	testkit.Until(t, "the records are written", func() bool { return strings.Contains(h.string(), "Yw==") })

	h.set(make(chan struct{}), false) // this gate is never opened
	// On a busy machine the last write may have timed out, too.
	testkit.Until(t, "another request is taken", func() bool { return sendRequest(l, "d") == nil })

	closed := make(chan error, 1)
	go func() { closed <- l.Close(context.Background()) }()
	select {
	case err := <-closed:
		if !errors.Is(err, errStalled) {
			t.Errorf("closed with %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("Close hangs while the output is blocked")
	}

	v, _ := verify(t, nil, h.string())
	if len(v.Problems) > 0 {
		t.Errorf("the log has %v", v.Problems)
	}
}
