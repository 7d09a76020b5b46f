package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Any running cluster is a registry of etcd's v3 discovery protocol.
func TestDiscovery_throughCluster(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1, testcluster.Options{})
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		token := fmt.Sprintf("%x", []byte(t.Name()))
		if _, err := client.Put(t.Context(), "/_etcd/registry/"+token+"/_config/size", fmt.Sprint(len(world.Peers))); err != nil {
			t.Fatal(err)
		}
		way := wayTo(t, strings.TrimPrefix(c.Members[0].ClientURL, "http://"))
		return bootstraptest.Place{
			Source: func(t *testing.T) bootstrap.Source {
				options := discovery.NewClusterOptions()
				options.Token, options.Endpoints = token, []string{"http://" + way.Addr().String()}
				source, err := discovery.NewCluster(options)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = source.Close() })
				return source
			},
			Down: func() { way.down.Store(true) },
			Up:   func() { way.down.Store(false) },
		}
	})
}

// way is an address that leads to another one, unless it is down.
type way struct {
	net.Listener
	down atomic.Bool
}

func wayTo(t *testing.T, address string) *way {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &way{Listener: ln}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			if w.down.Load() {
				_ = from.Close()
				continue
			}
			to, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				_ = from.Close()
				continue
			}
			both := func() { _, _ = from.Close(), to.Close() }
			context.AfterFunc(ctx, both)
			work.Go(func() { _, _ = io.Copy(from, to); both() })
			work.Go(func() { _, _ = io.Copy(to, from); both() })
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = ln.Close()
		work.Wait()
	})
	return w
}
