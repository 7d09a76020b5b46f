//go:build linux

package autopilot_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const (
	tokenSize = 3
	tokenTTL  = 30 * time.Second
	// longEnough exceeds every wait of autopilot that does not concern a stuck learner.
	longEnough = 90 * time.Second
)

// tokenGroup is a set of hosts with one discovery URL and --autopilot, in fake time.
type tokenGroup struct {
	*testcluster.Cluster
	t           *testing.T
	service     *http.Server
	clusterSize uint
}

// newTokenGroup prepares four hosts, and a token for three.
func newTokenGroup(t *testing.T, ttl time.Duration) *tokenGroup {
	t.Helper()
	tokens, err := discovery.OpenFile(filepath.Join(t.TempDir(), "tokens"))
	must(t, err)
	t.Cleanup(func() { must(t, tokens.Close()) })

	g := &tokenGroup{t: t, service: &http.Server{Handler: discovery.NewService(tokens, ttl, zerolog.Nop())}}
	listener := testcluster.Listen(t, "127.0.0.1:"+testkit.Ports(t, 1)[0])
	go g.service.Serve(listener) //nolint:errcheck // it ends with Close
	t.Cleanup(g.stopService)

	resp, err := testcluster.HTTPClient(t, nil).Get(fmt.Sprintf("http://%s/new?size=%d", listener.Addr(), tokenSize))
	must(t, err)
	defer resp.Body.Close()
	url, err := io.ReadAll(resp.Body)
	must(t, err)

	g.Cluster = testcluster.New(t, tokenSize+1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
		cfg.InitialCluster = ""
		cfg.Discovery = strings.TrimSpace(string(url))
		cfg.Autopilot = true
		cfg.ClusterSize = g.clusterSize
	}})
	return g
}

// formTokenGroup returns the group when its first three hosts have formed their cluster, and stored a key.
func formTokenGroup(t *testing.T, ttl time.Duration) *tokenGroup {
	t.Helper()
	g := newTokenGroup(t, ttl)
	g.serve(g.Members[:tokenSize]...)
	g.awaitVoters(tokenSize)

	_, err := g.client().Put(t.Context(), key, value)
	must(t, err)
	return g
}

func (g *tokenGroup) stopService() { must(g.t, g.service.Close()) }

func (g *tokenGroup) serve(hosts ...host) {
	g.t.Helper()
	for _, m := range hosts {
		m.Launch()
	}
	for _, m := range hosts {
		m.AwaitReady()
	}
}

func (g *tokenGroup) wipe(m host) {
	g.t.Helper()
	m.Stop()
	must(g.t, os.RemoveAll(m.Dir))
}

func (g *tokenGroup) deleteRecord(m host) {
	g.t.Helper()
	must(g.t, os.Remove(filepath.Join(filepath.Dir(m.HostKeyFile()), "membership", m.Name+".json")))
}

// client connects to the first host.
func (g *tokenGroup) client() *clientv3.Client {
	g.t.Helper()
	cl, err := testcluster.NewClient(g.t, clientv3.Config{Endpoints: []string{g.Members[0].ClientURL}, TLS: g.ClientTLS("root")})
	must(g.t, err)
	g.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// awaitVoters waits until the cluster has n members, all of which are voters that have started.
func (g *tokenGroup) awaitVoters(n int) {
	g.t.Helper()
	cl := g.client()
	testkit.UntilNoError(g.t, longEnough, "the voters", func() error {
		list, err := cl.MemberList(g.t.Context())
		if err != nil {
			return err
		}
		incomplete := func(m *pb.Member) bool { return m.IsLearner || m.Name == "" }
		if len(list.Members) != n || slices.ContainsFunc(list.Members, incomplete) {
			return fmt.Errorf("the members are %v", list.Members)
		}
		return nil
	})
}

// expectRejoined waits until a host is a voter under a new ID, and has the key.
func (g *tokenGroup) expectRejoined(m host, oldID uint64) {
	g.t.Helper()
	m.AwaitReady()
	g.awaitVoters(tokenSize)
	if m.Daemon.ID() == oldID {
		g.t.Errorf("%s has its old ID", m.Name)
	}
	if equal, state := g.Equal(); !equal {
		g.t.Errorf("the histories differ: %s", state)
	}
}

// expectWaiting checks that hosts do not serve for a long time, and say why.
func (g *tokenGroup) expectWaiting(reason string, hosts ...host) {
	g.t.Helper()
	time.Sleep(longEnough)
	for _, m := range hosts {
		if waiting := m.Daemon.WaitingFor(); wait.IsClosed(m.Daemon.Ready()) || !strings.Contains(waiting, reason) {
			g.t.Fatalf("%s is waiting for %q, want %q", m.Name, waiting, reason)
		}
	}
}

func TestToken_wipedHostRejoins(t *testing.T) {
	for name, prepare := range map[string]func(*tokenGroup, host){
		"with the service":        func(*tokenGroup, host) {},
		"without its host record": (*tokenGroup).deleteRecord,
		"without the service":     func(g *tokenGroup, _ host) { g.stopService() },
		"after the token expired": func(*tokenGroup, host) { time.Sleep(tokenTTL) },
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				g := formTokenGroup(t, tokenTTL)
				m := g.Members[2]
				oldID := m.Daemon.ID()

				g.wipe(m)
				prepare(g, m)
				m.Launch()
				g.expectRejoined(m, oldID)
			})
		})
	}
}

func TestToken_addressOutlastsARestartOfAllMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := formTokenGroup(t, 0)
		m := g.Members[2]
		oldID := m.Daemon.ID()
		g.stopService()

		g.wipe(m)
		m.Launch()
		g.awaitVoters(tokenSize - 1)
		m.Stop()
		g.Stop()

		g.serve(g.Members[:2]...)
		g.awaitVoters(tokenSize - 1)
		m.Launch()
		g.expectRejoined(m, oldID)
	})
}

func TestToken_removalIsFinal(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := formTokenGroup(t, 0)
		m := g.Members[2]
		firstID := m.Daemon.ID()

		// Autopilot's own removal of an earlier member must not keep the address listed.
		g.wipe(m)
		m.Launch()
		g.expectRejoined(m, firstID)
		secondID := m.Daemon.ID()

		m.Stop()
		_, err := g.client().MemberRemove(t.Context(), secondID)
		must(t, err)
		m.Launch()
		g.expectWaiting("conclave member add m3", m)
		g.awaitVoters(tokenSize - 1)

		_, err = g.client().MemberAdd(t.Context(), []string{m.PeerURL})
		must(t, err)
		g.expectRejoined(m, secondID)
	})
}

func TestToken_newHostNeedsMemberAdd(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := formTokenGroup(t, 0)
		silent := g.Members[2]
		silentID := silent.Daemon.ID()
		fresh := g.Members[3]

		silent.Stop()
		fresh.Launch()
		g.expectWaiting("conclave member add m4", fresh)
		g.awaitVoters(tokenSize) // with the silent one

		cl := g.client()
		_, err := cl.MemberRemove(t.Context(), silentID)
		must(t, err)
		_, err = cl.MemberAdd(t.Context(), []string{fresh.PeerURL})
		must(t, err)
		g.expectRejoined(fresh, silentID)

		// The token does not list this host, but the cluster does.
		addedID := fresh.Daemon.ID()
		g.wipe(fresh)
		fresh.Launch()
		g.expectRejoined(fresh, addedID)
	})
}

func TestToken_wipedMajorityFormsNoCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := formTokenGroup(t, 0)
		g.Stop()

		// Without a host record or a survivor that responds, only the token shows that there is a cluster.
		wiped := g.Members[1:tokenSize]
		for _, m := range wiped {
			g.wipe(m)
			g.deleteRecord(m)
			m.Launch()
		}
		g.expectWaiting("forms only one cluster", wiped...)

		g.Members[0].Launch()
		g.expectWaiting("conclave recover", wiped...)
	})
}

func TestToken_founderRestartsBeforeTheClusterForms(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := newTokenGroup(t, 0)
		for _, m := range g.Members[:tokenSize] {
			m.Launch()
			time.Sleep(5 * time.Second)
			m.Stop()
		}

		g.serve(g.Members[:tokenSize]...)
		g.awaitVoters(tokenSize)
	})
}

func TestToken_clusterSize(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		g := newTokenGroup(t, 0)
		refused := g.Members[3]

		g.clusterSize = 5
		refused.Launch()
		if err := refused.AwaitExit(); err == nil || !strings.Contains(err.Error(), "--cluster-size is 5, but the token's size is 3") {
			t.Fatalf("the start has returned %v", err)
		}

		g.clusterSize = tokenSize // the refused host has not registered, so these fit
		g.serve(g.Members[:tokenSize]...)
		g.awaitVoters(tokenSize)
	})
}
