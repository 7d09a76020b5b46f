package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// routedConn is a connection over loopback that appears to lead to another host.
type routedConn struct{ net.Conn }

func (routedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

// awaitHealthyWithNote waits until the status is healthy, and has a text or lacks it.
func awaitHealthyWithNote(t *testing.T, cl *clientv3.Client, text string, want bool) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, "the status", func() error {
		overview, err := conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(t.Context(), &conclavepb.OverviewRequest{})
		if err != nil {
			return err
		}
		if s := overview.GetStatus(); s.GetHealth() != doctor.Healthy || strings.Contains(s.String(), text) != want {
			return fmt.Errorf("status: %v", s)
		}
		return nil
	})
}

// As in a rollout behind a DNS cache, m2 and m3 cannot reach each other by name when m1 stops.
func TestHints_keepTheQuorum(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var stale atomic.Bool
		var c *testcluster.Cluster
		c = testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(from int, cfg *daemon.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				host, port, _ := net.SplitHostPort(addr)
				involvesFirst := from == 0 || strings.HasSuffix(c.Members[0].PeerURL, addr)
				if stale.Load() && host == "localhost" && !involvesFirst {
					return nil, &net.OpError{Op: "dial", Err: errors.New("no route to host")}
				}
				conn, err := dial(ctx, network, "127.0.0.1:"+port)
				if err != nil {
					return nil, err
				}
				return routedConn{conn}, nil
			}
		}})

		for _, m := range c.Members {
			m.PeerURL = strings.Replace(m.PeerURL, "127.0.0.1", "localhost", 1)
		}
		for _, m := range c.Members {
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
		}

		stale.Store(true)
		c.Members[2].Stop()
		c.Members[2].Launch()
		c.Members[2].AwaitReady()

		cl := dialer(t, c)(c.Members[1].ClientURL)
		awaitHealthyWithNote(t, cl, "until DNS caches expire", true)
		c.Members[0].Stop()
		putThrough(t, cl, "k", "v")

		stale.Store(false)
		c.Members[0].Launch()
		awaitHealthyWithNote(t, cl, "until DNS caches expire", false)
	})
}

func TestHints_allMembersRestartWithoutDNS(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const lifetime = time.Minute
		var silent atomic.Bool
		c := testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.CertificateLifetime = lifetime
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				host, port, _ := net.SplitHostPort(addr)
				if silent.Load() && host == "localhost" {
					wait.For(ctx, 5*time.Second)
					return nil, &net.OpError{Op: "dial", Err: errors.New("lookup timed out")}
				}
				return dial(ctx, network, "127.0.0.1:"+port)
			}
		}})

		for _, m := range c.Members {
			m.PeerURL = strings.Replace(m.PeerURL, "127.0.0.1", "localhost", 1)
		}
		for _, m := range c.Members {
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
			testkit.Until(t, "both addresses are saved", func() bool {
				saved, _ := os.ReadFile(filepath.Join(m.Dir, "member", "addresses.json"))
				return strings.Count(string(saved), "127.0.0.1") == 2
			})
		}

		silent.Store(true)
		for _, m := range c.Members {
			m.Stop()
		}
		for _, m := range c.Members {
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
		}

		wait.For(t.Context(), 2*lifetime) // every certificate must be renewed
		for _, m := range c.Members {
			putThrough(t, dialer(t, c)(m.ClientURL), "k", "v")
		}
	})
}
