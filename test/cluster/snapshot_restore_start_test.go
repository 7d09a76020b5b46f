package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// publishInDNS publishes members as m1.conclave.test and so on, and returns the server's
// address.
func publishInDNS(t *testing.T, members []*testcluster.Member, more ...dnssrv.Record) string {
	t.Helper()
	records := more
	for _, m := range members {
		host := m.Name + ".conclave.test"
		records = append(records, dnssrv.Record{Host: host, Addr: netip.MustParseAddr("127.0.0.1")})
		for service, rawURL := range map[string]string{"_etcd-server._tcp": m.PeerURL, "_etcd-client._tcp": m.ClientURL} {
			u, err := url.Parse(rawURL)
			if err != nil {
				t.Fatal(err)
			}
			port, err := strconv.ParseUint(u.Port(), 10, 16)
			if err != nil {
				t.Fatal(err)
			}
			records = append(records, dnssrv.Record{Host: host, Service: service, Port: uint16(port)})
		}
	}

	server, err := dnssrv.NewServer("conclave.test", records, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return server.Addr()
}

// byDNS configures a member with only the discovery domain.
func byDNS(cfg *daemon.Config, server string) {
	cfg.Name = ""
	cfg.InitialCluster = ""
	cfg.ListenPeerURLs = nil
	cfg.AdvertisePeerURLs = nil
	cfg.ListenClientURLs = nil
	cfg.AdvertiseClientURLs = nil
	cfg.DiscoverySRV = "conclave.test"
	cfg.DiscoverySRVServer = server
	cfg.Dial = nil // the test dialer cannot resolve these names
}

// dnsPeerURL returns a member's peer URL as publishInDNS publishes it.
func dnsPeerURL(m *testcluster.Member) string {
	return strings.Replace(m.PeerURL, "127.0.0.1", m.Name+".conclave.test", 1)
}

// A restored member that is started with the domain alone serves clients where DNS
// says it does.
func TestRestore_startedByDNS(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()

	file := smallSnapshot(t)
	var server string
	c := testcluster.New(t, 2, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { byDNS(cfg, server) }})
	server = publishInDNS(t, c.Members)

	for _, m := range c.Members {
		_, err := datadir.Restore(datadir.RestoreConfig{
			Snapshot: file, DataDir: m.Dir, Name: m.Name, Token: "new", PeerURLs: dnsPeerURL(m),
			InitialCluster: "m1=" + dnsPeerURL(c.Members[0]) + ",m2=" + dnsPeerURL(c.Members[1]),
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	for round := range 3 {
		for _, m := range c.Members {
			if round == 2 { // as earlier versions left it
				rewriteIdentity(t, m, `(?s)"client_urls": \[.*?\]`, `"client_urls": null`)
			}
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
			if got, err := client(t, m.ClientURL).Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 {
				t.Errorf("%s: got %v, %v", m.Name, got, err)
			}
		}
		c.Stop()
	}
}

// rewriteIdentity replaces a pattern in the identity of a stopped member.
func rewriteIdentity(t *testing.T, m *testcluster.Member, pattern, replacement string) {
	t.Helper()
	path := filepath.Join(m.Dir, "member", "identity.json")
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rewritten := regexp.MustCompile(pattern).ReplaceAll(raw, []byte(replacement))
	if bytes.Equal(rewritten, raw) {
		t.Fatalf("%s does not match %s", pattern, raw)
	}
	if err := durable.WriteFile(path, rewritten, 0o600); err != nil {
		t.Fatal(err)
	}
}

// wantStartRefused checks that a start is refused with an error that contains all parts, but not the forbidden text.
func wantStartRefused(t *testing.T, m *testcluster.Member, forbidden string, parts ...string) {
	t.Helper()
	m.Launch()
	err := m.AwaitExit()
	if err == nil {
		t.Fatalf("%s has exited without an error", m.Name)
	}
	t.Log(err)
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%s does not say %q", m.Name, part)
		}
	}
	if strings.Contains(err.Error(), forbidden) {
		t.Errorf("%s says %q", m.Name, forbidden)
	}
}

// replaceMember removes a member and adds it again, as its startup error advises.
func replaceMember(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) {
	t.Helper()
	cl := client(t, c.Members[0].ClientURL)
	retryChange(t, "the removal", func(ctx context.Context) error { return errorOf(cl.MemberRemove(ctx, idOf(t, cl, m))) })
	retryChange(t, "the addition", func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
	if err := os.RemoveAll(m.Dir); err != nil {
		t.Fatal(err)
	}
	m.Joins = true
	launchAll(m)
}

// A member restored as a single-member cluster refuses to start if its configuration lists other members. The
// advice depends on whether those are serving.
func TestRestore_aloneAmongOthers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		c := testcluster.Start(t, 3, testcluster.Options{})
		lost := c.Members[2]
		lost.Stop()

		restoreAlone := func() {
			t.Helper()
			if err := os.RemoveAll(lost.Dir); err != nil {
				t.Fatal(err)
			}
			_, err := datadir.Restore(datadir.RestoreConfig{
				Snapshot: file, DataDir: lost.Dir, Name: lost.Name, Token: "etcd-cluster",
				PeerURLs: "http://localhost:2380", InitialCluster: lost.Name + "=http://localhost:2380",
			})
			if err != nil {
				t.Fatal(err)
			}
		}

		restoreAlone()
		wantFinding(t, runDoctor(t, lost.Config()), "membership", "was restored for a cluster of m3=http://localhost:2380", "conclave member readmit m3")
		wantStartRefused(t, lost, "conclave snapshot restore", "was restored for a cluster of m3=http://localhost:2380", "--initial-cluster lists m1=",
			"conclave member readmit m3")

		others := c.Members[:2]
		for _, m := range others {
			m.Stop()
		}
		wantStartRefused(t, lost, "member readmit", "None of the other members is serving", "start it first", "--initial-cluster m1=")

		launchAll(others...)
		replaceMember(t, c, lost)
	})
}

// The same with DNS discovery, after a restore without URLs. The advice uses the URLs from DNS.
func TestRestore_aloneByDNS(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()

	file := smallSnapshot(t)
	var server string
	c := testcluster.New(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { byDNS(cfg, server) }})
	server = publishInDNS(t, c.Members)
	var all []string
	for _, m := range c.Members {
		all = append(all, m.Name+"="+dnsPeerURL(m))
	}

	lost := c.Members[2]
	for _, m := range c.Members {
		cfg := datadir.RestoreConfig{Snapshot: file, DataDir: m.Dir, Name: m.Name, Token: "new", PeerURLs: dnsPeerURL(m), InitialCluster: strings.Join(all, ",")}
		if m == lost {
			cfg.PeerURLs = "http://localhost:2380"
			cfg.InitialCluster = m.Name + "=http://localhost:2380"
		}
		if _, err := datadir.Restore(cfg); err != nil {
			t.Fatal(err)
		}
	}

	launchAll(c.Members[:2]...)
	wantStartRefused(t, lost, "peer-urls=http://localhost", "--discovery-srv conclave.test lists m1=", "conclave member readmit m3")
}

// A single restored member refuses to start with --discovery.
func TestRestore_aloneBesideRegistry(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		registry := "http://127.0.0.1:1/token"
		c := testcluster.New(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.InitialCluster, cfg.Discovery = "", registry }})
		m := c.Members[0]
		_, err := datadir.Restore(datadir.RestoreConfig{
			Snapshot: file, DataDir: m.Dir, Name: m.Name, Token: "etcd-cluster", PeerURLs: m.PeerURL, InitialCluster: m.Name + "=" + m.PeerURL,
		})
		if err != nil {
			t.Fatal(err)
		}
		wantStartRefused(t, m, "member add", "was restored for a single-member cluster (m1="+m.PeerURL+")", "conclave member readmit m1", "remove --discovery")
		registry = ""
		launchAll(m)
	})
}

// Restored members that are still waiting for each other have no newer data. So a member whose configuration lists
// different peers is told to restore again for those peers.
func TestRestore_otherMembersNamed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		wrong := ""
		c := testcluster.New(t, 3, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
			if i == 1 && wrong != "" {
				cfg.InitialCluster = wrong
			}
		}})
		for _, m := range c.Members {
			restore(t, m, file, 0)
		}

		first := c.Members[0]
		second := c.Members[1]
		first.Launch()
		testkit.Until(t, "the first member to report the others", func() bool {
			resp, err := testcluster.HTTPClient(t, nil).Get(first.PeerURL + "/members")
			if err != nil {
				return false
			}
			_ = resp.Body.Close()
			return resp.StatusCode == http.StatusOK
		})

		wrong = "m1=" + first.PeerURL + ",m2=" + second.PeerURL
		wantStartRefused(t, second, "member add", "None of the other members is serving", "conclave snapshot restore")

		wrong = ""
		second.Launch()
		first.AwaitReady()
		second.AwaitReady()
	})
}

// A member of a running, previously restored cluster loses its disk. The advice must preserve the other members'
// data.
func TestRestore_laterLossOfOneMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		c := testcluster.New(t, 3, testcluster.Options{})
		for _, m := range c.Members {
			restore(t, m, file, 0)
		}
		launchAll(c.Members...)

		lost := c.Members[2]
		lost.Stop()
		for _, c := range []struct {
			again func()
			way   string // regular expression for the advice
		}{
			{func() {}, "conclave member readmit m3"},
			// Either side may refuse the other first. m3 itself cannot know whether the others have served clients.
			{func() { restore(t, lost, file, 1000) }, `"conclave member add m3 --peer-urls=` + lost.PeerURL + `", then run "conclave reset" on its host|` +
				`if the others have already served clients, run "conclave member remove" and "conclave member add"`},
			{func() { restore(t, lost, file, 0) }, `run "conclave member readmit `}, // the peers or the leader may refuse it first
		} {
			if err := os.RemoveAll(lost.Dir); err != nil {
				t.Fatal(err)
			}
			c.again()

			lost.Launch()
			exitMessage := fmt.Sprint(lost.AwaitExit())
			restoresAll := strings.Contains(strings.ReplaceAll(exitMessage, "if none has, run `conclave snapshot restore`", ""), "snapshot restore")
			if restoresAll || !regexp.MustCompile(c.way).MatchString(exitMessage) {
				t.Errorf("m3 says %q, want %q and no restore", exitMessage, c.way)
			}
		}

		replaceMember(t, c, lost)
	})
}

// A single member can be restored without URL flags, as in many guides, and then started with them.
func TestRestore_oneMemberWithoutURLs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		c := testcluster.New(t, 1, testcluster.Options{Secure: true})
		m := c.Members[0]
		_, err := datadir.Restore(datadir.RestoreConfig{
			Snapshot: file, DataDir: m.Dir, Name: "default", Token: "etcd-cluster",
			PeerURLs: "http://localhost:2380", InitialCluster: "default=http://localhost:2380",
		})
		if err != nil {
			t.Fatal(err)
		}

		launchAll(m)
		cl := clientWith(t, c.ClientTLS("alice"), c.Endpoints()...)
		testkit.Until(t, "the new peer URL", func() bool {
			list, err := cl.MemberList(testContext(t))
			if err != nil {
				t.Fatal(err)
			}
			return len(list.Members) == 1 && list.Members[0].PeerURLs[0] == m.PeerURL
		})
	})
}
