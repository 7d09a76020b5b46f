package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Any running cluster can serve as the registry for etcd's v3 discovery protocol.
func TestDiscovery_throughCluster(t *testing.T) {
	testcluster.RealTime(t, "needs a discovery service")
	t.Parallel()

	c := testcluster.Start(t, 1, testcluster.Options{})
	client, err := testcluster.NewClient(t, clientv3.Config{Endpoints: c.Endpoints()})
	if err != nil {
		t.Fatal(err)
	}

	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		token := fmt.Sprintf("%x", []byte(t.Name()))
		if _, err := client.Put(t.Context(), "/_etcd/registry/"+token+"/_config/size", fmt.Sprint(len(world.Peers))); err != nil {
			t.Fatal(err)
		}

		route := forward(t, "127.0.0.1:0", strings.TrimPrefix(c.Members[0].ClientURL, "http://"))
		return bootstraptest.Place{
			Source: func(t *testing.T) bootstrap.Source {
				options := discovery.NewClusterOptions()
				options.Token = token
				options.Endpoints = []string{"http://" + route.Addr().String()}
				source, err := discovery.NewCluster(options)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = source.Close() })
				return source
			},
			Down: func() { route.down.Store(true) },
			Up:   func() { route.down.Store(false) },
		}
	})
}
