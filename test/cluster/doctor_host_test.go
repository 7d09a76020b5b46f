package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	local "github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// dropPackets makes new connections to some addresses time out.
func dropPackets(cfg *daemon.Config, drops func(address string) bool) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if drops(address) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, network, address)
	}
}

const publicAddress = "192.0.2.1"

// startBehindNAT starts a member whose host cannot reach the advertised URLs.
func startBehindNAT(t *testing.T) *testcluster.Member {
	t.Helper()
	c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
		cfg.AdvertisePeerURLs = daemon.MustParseURLs("https://" + publicAddress + ":2380")
		cfg.AdvertiseClientURLs = daemon.MustParseURLs("https://" + publicAddress + ":2379")
		cfg.InitialCluster = cfg.Name + "=" + cfg.AdvertisePeerURLs.String()
		dropPackets(cfg, func(address string) bool { return strings.HasPrefix(address, publicAddress) })
	}})
	return c.Members[0]
}

func TestDoctor_behindNAT(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m := startBehindNAT(t)
		awaitDoctorHealthy(t, m.Config(), false)

		// Another cluster has a certificate for the same address.
		other := startBehindNAT(t)
		cfg := m.Config()
		cfg.ListenPeerURLs = other.Config().ListenPeerURLs
		wantFinding(t, runDoctor(t, cfg), "shown-certificates", "trust domain")

		m.Stop()
		results := runDoctor(t, m.Config())
		wantFinding(t, results, "service", "not serving")
		if hasFinding(results, "members") {
			t.Errorf("a stopped member is mistaken for a network fault:\n%s", formatProblems(results))
		}
	})
}

func TestStatus_behindNAT(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		cfg := startBehindNAT(t).Config()
		secure, err := local.RootTLS(cfg)
		if err != nil {
			t.Fatal(err)
		}

		connect := func(secure *tls.Config) error {
			conn, err := local.LocalDialer(t.Context(), cfg, secure)(testContext(t), "tcp", publicAddress+":2379")
			if err != nil {
				return err
			}
			return conn.Close()
		}

		if err := connect(secure); err != nil {
			t.Errorf("the member was not found: %v", err)
		}

		secure.RootCAs = x509.NewCertPool()
		if connect(secure) == nil {
			t.Error("a server with an untrusted certificate was mistaken for the member")
		}
	})
}

// An old host returns after another cluster has taken the addresses of its peers.
func TestDoctor_hostOfAReplacedCluster(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "secure": true} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{Secure: secure})
				old := c.Members[0].Config()
				awaitDoctorHealthy(t, old, false)
				c.Stop()

				for _, m := range c.Members {
					m.Dir = filepath.Join(t.TempDir(), m.Name)
				}
				launchAll(c.Members...)
				awaitDoctorHealthy(t, c.Members[0].Config(), false)
				c.Members[0].Stop()

				wantWords := []string{"its peers belong to a different cluster", "conclave reset", "keep the old data"}
				wantFinding(t, runDoctor(t, old), "membership", wantWords...)
				wantStartFailure(t, old, wantWords)
			})
		})
	}
}

// Without the flag, a start advertises the URLs in the data directory.
func TestDoctor_certificateLacksARecordedHost(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			clientCertificate(t, cfg, time.Now(), "localhost")
			cfg.AdvertiseClientURLs = daemon.MustParseURLs("https://m1.example.com:2379")
		}})

		cfg := c.Members[0].Config()
		cfg.ListenClientURLs = nil
		cfg.AdvertiseClientURLs = nil
		wantFinding(t, runDoctor(t, cfg), "certificate-files", "is not valid for m1.example.com")
	})
}

func TestDoctor_asRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root")
	}

	testcluster.Run(t, func(t *testing.T) {
		m := testcluster.Start(t, 1, testcluster.Options{}).Members[0]
		if err := os.Chown(m.Dir, 12345, 12345); err != nil {
			t.Fatal(err)
		}
		awaitDoctorHealthy(t, m.Config(), false) // the member runs as root

		m.Stop()
		wantFinding(t, runDoctor(t, m.Config()), "data-directory", "user 12345", "permission denied")
	})
}

func TestDoctor_slowLinks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		cfg := c.Members[0].Config()
		awaitDoctorHealthy(t, cfg, false)

		c.SetLinks(memnet.Link{Latency: 150 * time.Millisecond})
		time.Sleep(time.Minute)
		if found := formatProblems(runDoctor(t, cfg)); found != "" {
			t.Errorf("with a round trip of 300 ms:\n%s", found)
		}

		dropPackets(&cfg, func(address string) bool { return strings.HasSuffix(c.Members[2].PeerURL, address) })
		results := runDoctor(t, cfg)
		wantFinding(t, results, "members", "m3", "is unreachable")
		if found := formatProblems(results); strings.Contains(found, "timed out after") {
			t.Errorf("with a silent member:\n%s", found)
		}
	})
}

// A status waits for a slow member, and for a dead one only as long as its link requires. The command of version
// 0.5.0 gives up after three seconds.
func TestStatus_slowLinksAndADeadMember(t *testing.T) {
	for _, link := range []struct{ roundTrip, limit time.Duration }{
		{0, time.Second},
		{400 * time.Millisecond, 2500 * time.Millisecond},
	} {
		t.Run(link.roundTrip.String(), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				var dead atomic.Value
				c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
					dropPackets(cfg, func(address string) bool { return dead.Load() == "https://"+address })
				}})
				c.SetLinks(memnet.Link{Latency: link.roundTrip / 2})
				time.Sleep(time.Minute)

				dead.Store(c.Members[2].PeerURL)
				c.Members[2].Stop()

				cl, err := testcluster.NewClient(t, clientv3.Config{Endpoints: c.Endpoints()[:1], TLS: c.ClientTLS("root")})
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()

				begun := time.Now()
				overview, err := conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(testContext(t), &conclavepb.OverviewRequest{})
				if took := time.Since(begun); err != nil || took > link.limit {
					t.Fatalf("the status took %s: %v", took, err)
				}
				for _, m := range overview.GetMembers() {
					if silent := m.GetError() != ""; silent != (m.GetName() == "m3") {
						t.Errorf("%s has the error %q", m.GetName(), m.GetError())
					}
				}
			})
		})
	}
}
