package audit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// faultySink is an output whose writes can block or fail.
type faultySink struct {
	mu           sync.Mutex
	gate         chan struct{} // writes block until it is closed
	broken       bool
	partialWrite bool // the next write is partial, and fails
	text         []byte
}

var errBroken = errors.New("no space left")

func (h *faultySink) Write(p []byte) (int, error) {
	h.mu.Lock()
	gate := h.gate
	h.mu.Unlock()
	if gate != nil {
		<-gate
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.partialWrite:
		h.partialWrite = false
		h.broken = true
		h.text = append(h.text, p[:len(p)/2]...)
		return len(p) / 2, errBroken
	case h.broken:
		return 0, errBroken
	}
	h.text = append(h.text, p...)
	return len(p), nil
}
func (h *faultySink) set(gate chan struct{}, broken bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gate = gate
	h.broken = broken
}
func (h *faultySink) string() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return string(h.text)
}
func (h *faultySink) Rotated() bool { return false }
func (h *faultySink) Sync() error   { return nil }
func (h *faultySink) Close() error  { return nil }

// newTestLog creates a log with a fake output and custom queue limits.
func newTestLog(t *testing.T, h *faultySink, failClosed bool, bound func(*queue)) *Log {
	t.Helper()
	l := &Log{level: All, failClosed: failClosed, queue: newQueue(), sink: h, chain: chain{member: "abc"}, stop: make(chan struct{})}
	bound(l.queue)
	l.head.Store(&Head{})
	l.anchors.start(l, Options{AnchorEvery: time.Hour})
	l.writer.Go(l.writeLoop)
	return l
}

// If the queue is full, records are dropped without blocking requests. The stats and the log report their
// number.
func TestLog_recordsDrops(t *testing.T) {
	gate := make(chan struct{})
	h := &faultySink{gate: gate}
	l := newTestLog(t, h, false, func(q *queue) { q.maxRecords = 4 })
	l.Add(put("a"))
	testkit.Until(t, "the writer has taken the first", func() bool { return l.Stats().Waiting == 0 })

	for range 10 {
		if err := sendRequest(l, "b"); err != nil {
			t.Fatal(err)
		}
	}
	if s := l.Stats(); s.Dropped != 6 || s.Waiting != 4 {
		t.Errorf("%+v", s)
	}

	h.set(nil, false)
	close(gate)
	closeLog(t, l)
	if got := h.string(); !strings.Contains(got, `"event":"dropped","records":6`) || strings.Count(got, `"rpc"`) != 5 {
		t.Errorf("wrote %s", got)
	}
	if v, sum := verify(t, nil, h.string()); len(v.Problems) > 0 || sum.Records != l.Stats().Written {
		t.Errorf("%v, %+v, %+v", v.Problems, sum, l.Stats())
	}
}

// sendRequest simulates a request, which is recorded if it is admitted.
func sendRequest(l *Log, key string) error {
	r := put(key)
	err := l.Admit(context.Background(), r)
	if err == nil {
		l.Add(r)
	}
	return err
}

// With fail-closed, requests are rejected while the queue is full, and every admitted request is recorded.
func TestLog_failsClosed(t *testing.T) {
	t.Parallel()
	for name, bound := range map[string]func(q *queue){
		"places": func(q *queue) { q.maxRecords = 4 },
		"bytes":  func(q *queue) { q.maxBytes = 4*put("b").weight() + 1 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			gate := make(chan struct{})
			h := &faultySink{gate: gate}
			l := newTestLog(t, h, true, bound)
			if err := sendRequest(l, "a"); err != nil {
				t.Fatal(err)
			}
			testkit.Until(t, "the writer has taken the first", func() bool { return l.Stats().Waiting == 0 })

			var admitted []*Record // admitted, but not recorded yet
			for range 4 {
				r := put("b")
				// Admitting a record twice must reserve space only once.
				if err := errors.Join(l.Admit(t.Context(), r), l.Admit(t.Context(), r)); err != nil {
					t.Fatal(err)
				}
				admitted = append(admitted, r)
			}

			if err := sendRequest(l, "c"); !errors.Is(err, ErrUnavailable) {
				t.Errorf("full queue: got %v, want ErrUnavailable", err)
			}

			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			if err := l.Admit(canceled, put("c")); !errors.Is(err, context.Canceled) {
				t.Errorf("canceled request: got %v", err)
			}

			for _, r := range admitted {
				r.User = "somebody with a longer name"
				l.Add(r)
			}

			h.set(nil, false)
			close(gate)
			testkit.Until(t, "room", func() bool { return sendRequest(l, "d") == nil })
			closeLog(t, l)
			if n := strings.Count(h.string(), `"rpc"`); n != 6 || l.Stats().Dropped != 0 {
				t.Errorf("%d records, %+v", n, l.Stats())
			}

			if err := sendRequest(l, "e"); !errors.Is(err, ErrUnavailable) {
				t.Errorf("request after Close: got %v, want ErrUnavailable", err)
			}
		})
	}
}

// While writes fail, requests are rejected at once. A partial write is completed later, and no record is lost.
func TestLog_brokenOutput(t *testing.T) {
	t.Parallel()
	h := &faultySink{partialWrite: true}
	l := newTestLog(t, h, true, func(*queue) {}) // the queue is not the limit
	if err := sendRequest(l, "a"); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "a refusal", func() bool { return errors.Is(sendRequest(l, "b"), ErrUnavailable) })

	h.set(nil, false)
	testkit.Until(t, "a request is admitted", func() bool { return sendRequest(l, "c") == nil })
	closeLog(t, l)

	v, sum := verify(t, nil, h.string())
	if s := l.Stats(); len(v.Problems) > 0 || s.Dropped > 0 || s.Failures == 0 || s.Written != sum.Records {
		t.Errorf("%v, %+v, %+v", v.Problems, sum, s)
	}
}

// The log anchors its newest synced record at intervals and at the end, each record once.
func TestLog_anchors(t *testing.T) {
	var m fakeAnchorStore
	o := options(filepath.Join(t.TempDir(), "audit.log"), &m)
	o.AnchorEvery = time.Millisecond
	l := open(t, o)
	l.Add(put("a"))
	testkit.Until(t, "an anchor of record 2", func() bool { return l.Stats().Anchored == 2 })
	closeLog(t, l)
	heads, _ := m.anchorsOf("")
	if n := len(heads); n > 3 || heads[n-1].Seq != 3 {
		t.Errorf("anchored %v", heads)
	}
}

// A failed anchor is retried, and Close respects its deadline.
func TestLog_anchorFails(t *testing.T) {
	o := options(filepath.Join(t.TempDir(), "audit.log"), &fakeAnchorStore{})
	var mu sync.Mutex
	tries := 0
	o.AnchorEvery = time.Millisecond
	o.Anchor = func(ctx context.Context, _ Head) error {
		mu.Lock()
		defer mu.Unlock()
		tries++
		return errBroken
	}

	l := open(t, o)
	testkit.Until(t, "another try", func() bool { mu.Lock(); defer mu.Unlock(); return tries > 2 })
	closeLog(t, l)
	if s := l.Stats(); s.Anchored != 0 {
		t.Errorf("anchored %d", s.Anchored)
	}
}

// callRecorder records the sequence of calls to the output and the cluster.
type callRecorder struct {
	faultySink
	calls []string
}

func (o *callRecorder) record(call string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.calls = append(o.calls, call)
}
func (o *callRecorder) Sync() error { o.record("sync"); return nil }

// The log syncs records before it anchors them: a crash must not look like truncation.
func TestLog_syncsBeforeAnchors(t *testing.T) {
	out := &callRecorder{}
	l := &Log{level: All, queue: newQueue(), sink: out, chain: chain{member: "abc"}, stop: make(chan struct{})}
	l.head.Store(&Head{})
	l.anchors.start(l, Options{AnchorEvery: time.Hour, Anchor: func(context.Context, Head) error { out.record("anchor"); return nil }})
	l.writer.Go(l.writeLoop)
	l.Add(put("a"))
	closeLog(t, l)
	if got := fmt.Sprint(out.calls); got != "[sync anchor]" {
		t.Errorf("did %s", got)
	}
}

func BenchmarkLog_add(b *testing.B) {
	l := open(b, options(filepath.Join(b.TempDir(), "audit.log"), &fakeAnchorStore{}))
	r := put("/registry/pods/default/some-pod-with-a-name")
	for b.Loop() {
		l.Add(r)
	}
	b.StopTimer()
	b.ReportMetric(float64(l.Stats().Dropped)/float64(b.N), "dropped/op")
	closeLog(b, l)
}

func BenchmarkChain_record(b *testing.B) {
	c := chain{member: "8e9e05c52164694d"}
	r := put("/registry/pods/default/some-pod-with-a-name")
	r.Remote = &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 41004}
	var line []byte
	b.ReportAllocs()
	for b.Loop() {
		line = c.record(line[:0], r)
	}
	b.SetBytes(int64(len(line)))
}
