package cluster_test

import (
	"context"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// startHTTPPeers starts three members with http peer URLs, and returns a function that switches one to https at its next
// start.
func startHTTPPeers(t *testing.T, log *testkit.Buffer, configure func(*daemon.Config)) (c *testcluster.Cluster, useHTTPS func(*testcluster.Member)) {
	t.Helper()
	file := ownCertificate(t)
	c = testcluster.Start(t, 3, testcluster.Options{Log: log, Configure: func(_ int, cfg *daemon.Config) {
		cfg.InitialCluster = strings.ReplaceAll(cfg.InitialCluster, "https://", "http://") // the flag keeps its old value
		if cfg.ListenPeerURLs[0].Scheme == "https" {
			cfg.PeerTLS = daemon.TLSFiles{CertFile: file("s.pem"), KeyFile: file("s-key.pem"), TrustedCAFile: file("ca.pem"), ClientCertAuth: true}
		}
		if configure != nil {
			configure(cfg)
		}
	}})
	return c, func(m *testcluster.Member) { m.PeerURL = strings.Replace(m.PeerURL, "http://", "https://", 1) }
}

const allHTTPSMessage = "all members use https for peer traffic"

// Members that speak http to each other change to https one by one while the cluster
// serves, and never go back.
func TestPeers_fromHTTPToHTTPS(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		log := &testkit.Buffer{}
		c, useHTTPS := startHTTPPeers(t, log, nil)

		for i, m := range c.Members {
			m.Stop()
			useHTTPS(m)
			writeThrough(t, c.Members[(i+1)%3], m.Name) // the other two form the quorum
			launchAll(m)
			writeThrough(t, m, m.Name+" again")
			if i == 1 { // in the middle of the change
				m.Stop()
				launchAll(m)
			}
		}

		awaitLog(t, log, allHTTPSMessage, 3)
		kv := client(t, c.Endpoints()...)
		list, err := kv.MemberList(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list.Members {
			if len(m.PeerURLs) != 1 || !strings.HasPrefix(m.PeerURLs[0], "https://") {
				t.Errorf("%s has %v", m.Name, m.PeerURLs)
			}
		}

		// If a member's peer URL is changed back to http, no peer dials it.
		if _, err := kv.MemberUpdate(testContext(t), list.Members[0].ID, []string{"http://127.0.0.1:1"}); err != nil {
			t.Fatal(err)
		}
		awaitLog(t, log, "its peer URL uses http, but this member requires TLS for peers", 2)

		reverted := c.Members[0]
		reverted.Stop()
		reverted.PeerURL = strings.Replace(reverted.PeerURL, "https://", "http://", 1)
		reverted.Launch()
		if err := reverted.AwaitExit(); err == nil || !strings.Contains(err.Error(), "keep the scheme") {
			t.Fatal(err)
		}
	})
}

// All of them may be restarted at once, too.
func TestPeers_fromHTTPToHTTPSTogether(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		log := &testkit.Buffer{}
		c, useHTTPS := startHTTPPeers(t, log, nil)
		c.Stop()
		for _, m := range c.Members {
			useHTTPS(m)
		}
		launchAll(c.Members...)
		awaitLog(t, log, allHTTPSMessage, 3)
	})
}

// etcd's procedure works too: member update changes the URL first, and the advertised URL at the restart is
// ignored.
func TestPeers_fromHTTPToHTTPSAsWithEtcd(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		log := &testkit.Buffer{}
		c, useHTTPS := startHTTPPeers(t, log, func(cfg *daemon.Config) {
			cfg.AdvertisePeerURLs = daemon.MustParseURLs(strings.Replace(cfg.ListenPeerURLs.String(), "https://", "http://", 1))
		})
		for _, m := range c.Members {
			kv := client(t, m.ClientURL)
			id := idOf(t, kv, m)
			useHTTPS(m)
			retryChange(t, "update "+m.Name, func(ctx context.Context) error { return errorOf(kv.MemberUpdate(ctx, id, []string{m.PeerURL})) })
			m.Stop()
			launchAll(m)
			writeThrough(t, m, m.Name)
		}
		awaitLog(t, log, allHTTPSMessage, 3)
	})
}

func writeThrough(t *testing.T, m *testcluster.Member, key string) {
	t.Helper()
	if _, err := client(t, m.ClientURL).Put(testContext(t), key, "x"); err != nil {
		t.Fatalf("through %s: %v", m.Name, err)
	}
}

// awaitLog waits until the members have logged a text a number of times.
func awaitLog(t *testing.T, log *testkit.Buffer, text string, times int) {
	t.Helper()
	testkit.Until(t, text, func() bool { return strings.Count(log.String(), text) >= times })
}
