package cluster_test

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	hostpkg "github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Under the name etcd, a member that began alone needs --listen-peer-urls once its cluster has grown.
func TestResume_asEtcdInGrownCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		founder := c.Members[0]
		resume := func() error {
			cfg := config.AsEtcd(founder.Config())
			cfg.ListenPeerURLs = nil
			cfg.AdvertisePeerURLs = config.MustParseURLs("http://192.0.2.1:2380")
			h, err := hostpkg.New(cfg, zerolog.Nop())
			testkit.Must(t, err)
			testkit.Must(t, h.Load())
			return h.Resume(t.Context())
		}

		founder.Stop()
		testkit.Must(t, resume())

		launchAll(founder)
		addLearner(t, c)
		c.Stop()
		if err := resume(); err == nil || !strings.Contains(err.Error(), "--listen-peer-urls") {
			t.Errorf("got %v", err)
		}
	})
}
