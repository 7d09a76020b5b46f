package join

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
)

// No test connects to these addresses: the host's dialer redirects urlB to a test server, and refuses the others.
const urlA, urlB, urlC = "http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"

// A fixture has host a as a candidate with a static list, and a server that answers as b. c is down.
type fixture struct {
	*Candidate
	b         atomic.Pointer[start.Answer] // nil: b is down
	port      net.Listener                 // a's peer port, if it listens
	onWaiting func(reason string)
}

func newFixture(t *testing.T, state string, changes ...func(*config.Config)) *fixture {
	t.Helper()
	r := &fixture{onWaiting: func(reason string) { t.Errorf("the host waits: %s", reason) }}
	b := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { host.WriteAnswer(w, *r.b.Load()) }))
	t.Cleanup(b.Close)

	c := config.NewConfig()
	c.Name = "a"
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.AdvertisePeerURLs = config.MustParseURLs(urlA)
	c.InitialCluster = "a=" + urlA + ",b=" + urlB + ",c=" + urlC
	c.InitialClusterState = state
	c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if "http://"+addr != urlB || r.b.Load() == nil {
			return nil, syscall.ECONNREFUSED
		}
		return new(net.Dialer).DialContext(ctx, network, b.Listener.Addr().String())
	}
	for _, change := range changes {
		change(&c)
	}

	r.Candidate = New(Options{Host: lockedHost(t, c), OnWaiting: func(reason string) { r.onWaiting(reason) }, Listen: func(ctx context.Context, _ config.URLs) (_ []net.Listener, err error) {
		r.port, err = new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		return []net.Listener{r.port}, err
	}})
	return r
}

func lockedHost(t *testing.T, c config.Config) *host.Host {
	t.Helper()
	h, err := host.New(c, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Lock(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Dir.Close() })
	return h
}

// cluster returns the response of a member whose cluster lists member 9 at urlA. An empty name means that member 9
// has not started yet.
func cluster(name string) *start.Answer {
	return &start.Answer{
		Status: formation.Status{Phase: formation.Member}, Cluster: start.Cluster{ClusterID: 31, Incarnation: "i", Ancestors: []string{"old"}}, HasRun: true, Serving: true,
		Members: []bootstrap.Member{{ID: 9, Name: name, PeerURLs: []string{urlA}}, {ID: 2, Name: "b", PeerURLs: []string{urlB}}, {ID: 3, Name: "c", PeerURLs: []string{urlC}}},
	}
}

func TestRun_joinsAsTheAddedMember(t *testing.T) {
	r := newFixture(t, config.ClusterStateExisting)
	r.onWaiting = func(string) { r.b.Store(cluster("")) } // b starts late
	out, err := r.Run(t.Context())
	if err != nil || out.Action != start.Join || len(out.Witnesses) != 2 {
		t.Fatalf("got %+v, %v", out, err)
	}
	if id := r.h.ID; !id.Joining || id.MemberID != 9 || id.ClusterID != 31 || len(id.Ancestors) != 1 {
		t.Errorf("identity: %+v", id)
	}
	if r.port != nil {
		t.Error("it has listened, so founders would wait for it")
	}
}

func TestRun_joinsAtItsRecordOrItsFlag(t *testing.T) {
	const namedA = "http://a.example.com:1"
	loopback := netip.MustParseAddr("127.0.0.1")
	dns, err := dnssrv.NewServer("example.com", []dnssrv.Record{
		{Host: "a.example.com", Addr: loopback, Service: "_etcd-server._tcp", Port: 1},
		{Host: "b.example.com", Addr: loopback, Service: "_etcd-server._tcp", Port: 2},
	}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := dns.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dns.Close() })

	useSRV := func(c *config.Config) {
		c.InitialCluster = ""
		c.DiscoverySRV = "example.com"
		c.DiscoverySRVServer = dns.Addr()
		c.ClusterSize = 3
		c.AdvertiseClientURLs = config.MustParseURLs("http://127.0.0.1:4")
		dial := c.Dial
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			return dial(ctx, network, strings.Replace(addr, "b.example.com", "127.0.0.1", 1))
		}
	}

	for name, c := range map[string]struct{ listedAt, startedAs, want string }{
		"record":          {namedA, "", namedA},
		"flag":            {urlA, "", urlA},
		"already started": {urlA, "a", ""},
		"another host":    {"http://127.0.0.2:1", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, config.ClusterStateExisting, useSRV)
			answer := cluster(c.startedAs)
			answer.Members[0].PeerURLs = []string{c.listedAt}
			r.b.Store(answer)

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r.onWaiting = func(reason string) {
				if strings.Contains(reason, "has not added this host") {
					cancel()
				}
			}

			if _, err := r.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			if got := strings.Join(r.h.ID.PeerURLs, ","); got != c.want {
				t.Errorf("joins at %q, want %q", got, c.want)
			}
		})
	}
}

func TestRun_refusesIfItsMemberHasStartedBefore(t *testing.T) {
	r := newFixture(t, config.ClusterStateNew)
	r.b.Store(cluster("a"))
	_, err := r.Run(t.Context())
	if p, ok := errors.AsType[start.Problem](err); !ok || p.Cause != start.NotAdded || r.h.ID.MemberID != 0 {
		t.Errorf("got %v, and member ID %x", err, r.h.ID.MemberID)
	}
}

func TestRun_waitsAndAnswersWhileAPeerHasARecord(t *testing.T) {
	r := newFixture(t, config.ClusterStateNew)
	r.b.Store(&start.Answer{Status: formation.Status{Phase: formation.Blank}, Record: &start.Record{Cluster: start.Cluster{ClusterID: 31}}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	r.onWaiting = func(reason string) {
		defer cancel()
		if !strings.Contains(reason, urlC) || r.port == nil {
			t.Fatalf("waits with port %v for: %s", r.port, reason)
		}
		client := (&host.Host{Config: config.Config{Dial: new(net.Dialer).DialContext}}).ClientWith(nil)
		defer client.Close()
		if p := client.Query(ctx, "http://"+r.port.Addr().String(), host.Request{}); p.Phase != formation.Blank || p.Name != "a" {
			t.Errorf("it answers %+v", p)
		}
	}

	if out, err := r.Run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %+v, %v", out, err)
	}
}

func TestConfirm_noticesAClusterThatHasAppeared(t *testing.T) {
	r := newFixture(t, config.ClusterStateNew)
	if out, err := r.Run(t.Context()); err != nil || out.Action != start.Form || len(r.h.ID.Members) != 3 {
		t.Fatalf("got %+v, %v", out, err)
	}
	if err := r.Confirm(t.Context()); err != nil {
		t.Fatal(err)
	}

	r.b.Store(cluster(""))
	if err := r.Confirm(t.Context()); !errors.Is(err, ErrClusterExists) {
		t.Errorf("got %v", err)
	}
}
