package cluster_test

import (
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// inProcess is a system of daemons in this process, with the production wiring.
type inProcess struct{ *testcluster.Cluster }

// startInProcess starts three members that use the built-in CA.
func startInProcess(t *testing.T) *inProcess {
	t.Helper()
	return &inProcess{Cluster: testcluster.Start(t, 3, testcluster.Options{
		Secure: true, ElectionTimeout: 2 * time.Second, // with more, the shortest TTL would exceed that of kubeLease
		Configure: func(_ int, cfg *daemon.Config) { cfg.WatchProgressInterval = kubeProgressInterval },
	})}
}

func (s *inProcess) config(members ...int) clientv3.Config {
	cfg := clientv3.Config{Endpoints: s.Endpoints(), TLS: s.ClientTLS("kube-apiserver-etcd-client")}
	if len(members) > 0 {
		cfg.Endpoints = nil
	}
	for _, i := range members {
		cfg.Endpoints = append(cfg.Endpoints, s.Members[i].ClientURL)
	}
	return cfg
}

func (s *inProcess) leader() int            { return s.Leader() }
func (s *inProcess) stopMember(member int)  { s.Members[member].Stop() }
func (s *inProcess) startMember(member int) { s.Members[member].Launch() }

// launchAll starts members, and waits until all of them serve.
func launchAll(members ...*testcluster.Member) {
	for _, m := range members {
		m.Launch()
	}
	for _, m := range members {
		m.AwaitReady()
	}
}

func awaitEqualHistory(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, "equal histories", func() error {
		if equal, state := c.Equal(); !equal {
			return errors.New(state)
		}
		return nil
	})
}
