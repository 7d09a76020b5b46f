package admission

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

type fixture struct {
	*Controller
	memory  *budget.Budget
	reports atomic.Int64
}

func newFixture() *fixture {
	f := &fixture{memory: budget.New(64 << 20)}
	classes := map[string]Class{"/watch": LongLived, "/health": Probe, "/renew": Renewal}
	f.Controller = New(Options{
		Memory: f.memory, Timeout: 7 * time.Second, StallTimeout: budget.StallTimeout, MaxMessageBytes: 1 << 20,
		Refusal:  status.Error(codes.Unknown, "too many requests"),
		Refused:  func(context.Context, refusal.Resource) { f.reports.Add(1) },
		Classify: func(path string) Class { return classes[path] },
		Client: func(ctx context.Context) budget.Client {
			p, _ := peer.FromContext(ctx)
			return budget.Client{Name: p.Addr.String()}
		},
	})
	return f
}

// exhaust takes all memory of a kind.
func (f *fixture) exhaust(kind budget.Kind) (release func()) {
	h := f.memory.Hold(kind, budget.Client{})
	h.Force(f.memory.Limit())
	return h.Release
}

// contend waits for memory of a kind until the test ends.
func (f *fixture) contend(t *testing.T, kind budget.Kind) {
	f.exhaust(kind)
	h := f.memory.Hold(kind, budget.Client{})
	go func() { _ = h.Grow(t.Context(), 1) }()
}

func TestHandler_refusesOnlyTheFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 1000
		f := newFixture()
		serve := func(client, path string, duration time.Duration) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.RemoteAddr = client
			f.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(duration) })).ServeHTTP(w, r)
			return w
		}

		var running sync.WaitGroup
		for range flood {
			running.Go(func() { serve("heavy", "/put", time.Hour) })
		}
		synctest.Wait()
		refusedAtOnce := f.reports.Load()

		for path, client := range map[string]string{"/watch": "light", "/health": "heavy", "/renew": "heavy"} {
			if w := serve(client, path, 0); w.Code != http.StatusOK {
				t.Errorf("%s of the %s client: %d", path, client, w.Code)
			}
		}

		time.Sleep(time.Minute)
		if delayed := f.reports.Load() - refusedAtOnce; refusedAtOnce == 0 || delayed != maxWaiting {
			t.Errorf("refused %d requests at once, and %d after a delay", refusedAtOnce, delayed)
		}

		// A watch costs less than a put, so one may fit into what the flood has left.
		running.Go(func() { serve("heavy", "/watch", time.Hour) })
		synctest.Wait()
		w := serve("heavy", "/watch", 0)
		if w.Code != http.StatusTooManyRequests || !strings.Contains(w.Body.String(), "too many requests") {
			t.Errorf("%d %s", w.Code, w.Body)
		}

		running.Wait()
		if held := f.memory.Usage().Held; held != [budget.Kinds]int64{} {
			t.Errorf("still held: %v", held)
		}
	})
}

func TestCall_requestsThatGrowDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		var running sync.WaitGroup
		for i := range 2 { // each can grow only if the other frees memory in the client's share of 12 MiB
			running.Go(func() {
				call := f.newCall(peer.NewContext(t.Context(), &peer.Peer{Addr: HTTPAddr("a")}), "/")
				defer call.finish()
				for _, n := range []int64{5 << 20, 3 << 20} {
					if err := call.ReserveRequest(t.Context(), n); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Duration(1+i) * time.Millisecond) // fixes the order
				}
			})
		}
		running.Wait()
	})
}

// connResponse is a response whose body and deadlines are those of a connection.
type connResponse struct {
	net.Conn
	blocked bool // like an HTTP/2 connection that cannot send a reset
}

func (connResponse) Header() http.Header { return http.Header{} }
func (connResponse) WriteHeader(int)     {}

func (c connResponse) SetWriteDeadline(t time.Time) error {
	if c.blocked {
		return nil
	}
	return c.Conn.SetWriteDeadline(t)
}

func TestHandler_endsOnlyStalledResponsesThatOthersWaitFor(t *testing.T) {
	for name, c := range map[string]struct {
		pause                     time.Duration
		contended, blocked, ended bool
	}{
		"slow":               {pause: budget.StallTimeout - time.Second, contended: true},
		"stalled alone":      {pause: time.Minute},
		"stalled":            {pause: time.Minute, contended: true, ended: true},
		"stalled connection": {pause: time.Minute, contended: true, blocked: true, ended: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture()
			if c.contended {
				f.contend(t, budget.Events)
			}

			client, server := net.Pipe()
			ctx := context.WithValue(t.Context(), connKey{}, server)
			go f.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write(make([]byte, 4*progressBytes))
				_ = server.Close()
			})).ServeHTTP(connResponse{server, c.blocked}, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))

			var err error
			for range 4 {
				time.Sleep(c.pause)
				_, err = io.CopyN(io.Discard, client, progressBytes)
			}
			if reported := f.reports.Load() == 1; (err != nil) != c.ended || reported != c.ended {
				t.Errorf("%s: %v, %d reports", name, err, f.reports.Load())
			}
		})
	}
}
