package join

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

// restoring has host a as a candidate that restores together with b and c, which have host records. It needs fake time.
type restoring struct {
	*Candidate
	reasons []string // why a has waited

	// Until these times, b drops requests, or refuses connections.
	dropsUntil, refusesUntil time.Time
}

func newRestoring(t *testing.T) *restoring {
	r := new(restoring)
	network := memnet.New()
	loopback := network.NewHost(memnet.Loopback)
	t.Cleanup(network.CloseConnections)

	const addrEmpty, addrDropping, addrClosed = "127.0.0.1:10", "127.0.0.1:11", "127.0.0.1:12"
	empty := start.Answer{Status: formation.Status{Phase: formation.Blank}, Record: &start.Record{Cluster: start.Cluster{ClusterID: 31}}}
	for addr, handler := range map[string]http.HandlerFunc{
		addrEmpty:    func(w http.ResponseWriter, _ *http.Request) { host.WriteAnswer(w, empty) },
		addrDropping: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		port, err := loopback.Listen(t.Context(), "tcp", addr)
		testkit.Must(t, err)
		server := &http.Server{Handler: handler}
		server.SetKeepAlivesEnabled(false)
		go func() { _ = server.Serve(port) }()
		t.Cleanup(func() { _ = server.Close() })
	}

	c := config.NewConfig()
	c.Name = "a"
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.AdvertisePeerURLs = config.MustParseURLs(urlA)
	c.InitialCluster = "a=" + urlA + ",b=" + urlB + ",c=" + urlC
	c.RestoreFrom = t.TempDir()
	c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		switch isB := "http://"+addr == urlB; {
		case isB && time.Now().Before(r.dropsUntil):
			return loopback.Dial(ctx, network, addrDropping)
		case isB && time.Now().Before(r.refusesUntil):
			return loopback.Dial(ctx, network, addrClosed)
		}
		return loopback.Dial(ctx, network, addrEmpty)
	}

	r.Candidate = New(Options{
		Host:      lockedHost(t, c),
		OnWaiting: func(reason string) { r.reasons = append(r.reasons, reason) },
		Listen: func(ctx context.Context, _ config.URLs) ([]net.Listener, error) {
			port, err := loopback.Listen(ctx, "tcp", "127.0.0.1:0")
			return []net.Listener{port}, err
		},
	})
	return r
}

// b reopens its peer port when the hosts begin to restore, and again when it has finished before a.
func TestConfirm_whileAPeerReopensItsPort(t *testing.T) {
	for name, c := range map[string]struct {
		drops, refuses time.Duration
		want           string
	}{
		"drops briefly":   {drops: time.Second},
		"refuses briefly": {refuses: time.Second},
		"keeps dropping":  {drops: 2 * reopenGrace, want: "a cluster may exist at " + urlB},
		"keeps refusing":  {refuses: 2 * reopenGrace, want: "do not respond; missing " + urlB},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRestoring(t)
				r.dropsUntil = time.Now().Add(time.Second)
				if out, err := r.Run(t.Context()); err != nil || out.Action != start.Restore {
					t.Fatalf("got %+v, %v", out, err)
				}
				time.Sleep(time.Minute) // the hosts replay the backup

				began := time.Now()
				r.dropsUntil = began.Add(c.drops)
				r.refusesUntil = began.Add(c.refuses)
				testkit.Must(t, r.Confirm(t.Context()))

				if waited := time.Since(began); waited < c.drops+c.refuses {
					t.Errorf("confirmed after %v, without b", waited)
				}
				if got := strings.Join(r.reasons, "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
					t.Errorf("reported %q, want %q", got, c.want)
				}
			})
		})
	}
}

// An operator starts the hosts one by one, and should see at once which are missing.
func TestRun_namesAHostThatHasNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRestoring(t)
		r.refusesUntil = time.Now().Add(time.Second)
		_, err := r.Run(t.Context())
		testkit.Must(t, err)

		if len(r.reasons) != 1 || !strings.Contains(r.reasons[0], "missing "+urlB) {
			t.Errorf("reported %q", r.reasons)
		}
	})
}
