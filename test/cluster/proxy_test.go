//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// startProxy starts a proxy in front of a cluster, using etcd's name for the command, and returns its address.
func startProxy(g *group, kind string, flags ...string) string {
	g.T.Helper()
	etcd := filepath.Join(g.T.TempDir(), "etcd")
	if err := os.Symlink(conclave, etcd); err != nil {
		g.T.Fatal(err)
	}
	host := loopback()
	addr := host + ":" + freePort(g.T)
	argv := []string{etcd, kind, "start", "--listen-addr", addr, "--endpoints", endpointsOf(g)}
	if kind == "grpc-proxy" {
		argv = append(argv, "--advertise-client-url", addr)
	}
	proxy := launch(g.T, kind, g.Dir, append(argv, flags...)...)
	proxy.AwaitOutput(serveTimeout, "proxy", addr)
	return addr
}

func dialAt(t *testing.T, cfg clientv3.Config, addr string) *clientv3.Client {
	t.Helper()
	cfg.Endpoints = []string{addr}
	cfg.DialTimeout = 5 * time.Second
	cfg.Logger = zap.NewNop()
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// A proxy routes clients to the members that are up, for both conclave and etcd.
func TestProxy_members(t *testing.T) {
	t.Parallel()
	for _, program := range []string{conclave, toolPath(t, "etcd")} {
		g := newGroup(t, 3, false)
		g.Program = program
		g.Launch()
		g.AwaitReady()

		for _, kind := range []string{"gateway", "grpc-proxy"} {
			client := dialAt(t, clientv3.Config{}, startProxy(g, kind))
			name := filepath.Base(program) + " behind " + kind
			t.Run(name, func(t *testing.T) { checkProxy(t, client) })

			watch := client.Watch(clientv3.WithRequireLeader(t.Context()), "watched")
			killed := g.Members[0]
			killed.Proc.Kill()
			for i := range 6 { // two of three members are up
				key := fmt.Sprint("without one/", i)
				testkit.UntilNoError(t, time.Minute, name+" to write without a member", func() error {
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					defer cancel()
					_, err := client.Put(ctx, key, "x")
					return err
				})
			}

			if _, err := client.Put(t.Context(), "watched", "x"); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			select {
			case resp := <-watch:
				if resp.Err() != nil || len(resp.Events) != 1 {
					t.Errorf("%s: a watch got %v, %v", name, resp, resp.Err())
				}
			case <-time.After(30 * time.Second):
				t.Errorf("%s: the watch got no event after a member stopped", name)
			}

			killed.Launch()
			killed.AwaitReady()
		}
	}
}

// checkProxy checks what a proxy could break: many streams, large responses, and half-closed streams.
func checkProxy(t *testing.T, client *clientv3.Client) {
	const streams = 1000
	watches := pb.NewWatchClient(client.ActiveConnection())
	open := make([]grpc.BidiStreamingClient[pb.WatchRequest, pb.WatchResponse], 0, streams)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	for range streams {
		w, err := watches.Watch(ctx)
		if err == nil {
			err = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("many")}}})
		}
		if err == nil {
			err = w.CloseSend()
		}
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, w)
	}

	for _, w := range open {
		if resp, err := w.Recv(); err != nil || !resp.GetCreated() {
			t.Fatalf("%v, %v", resp, err)
		}
	}

	if _, err := client.Put(ctx, "many", "1"); err != nil {
		t.Fatal(err)
	}
	for i, w := range open {
		if resp, err := w.Recv(); err != nil || len(resp.GetEvents()) != 1 {
			t.Fatalf("watch %d of %d, on a half-closed stream: %v, %v", i, streams, resp, err)
		}
	}
	cancel()

	long := strings.Repeat("x", 1<<20)
	for i := range 12 {
		if _, err := client.Put(t.Context(), fmt.Sprint("long/", i), long); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := client.Get(t.Context(), "long/", clientv3.WithPrefix()); err != nil || got.Count != 12 || string(got.Kvs[11].Value) != long {
		t.Errorf("a response of 12 MiB: %v", err)
	}
	if _, err := client.Delete(t.Context(), "long/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
}

// A gRPC proxy serves a key namespace, passes logins through, and reports its health.
func TestProxy_grpc(t *testing.T) {
	t.Parallel()
	g := start(t, 1, false)
	metrics := loopback()
	metrics += ":" + freePort(t)
	namespaced := dialAt(t, clientv3.Config{}, startProxy(g, "grpc-proxy", "--namespace", "part/", "--metrics-addr", "http://"+metrics))
	direct := g.Members[0].Client()

	if _, err := direct.Put(t.Context(), "parts", "not in it"); err != nil {
		t.Fatal(err)
	}
	txn, err := namespaced.Txn(t.Context()).If(clientv3.Compare(clientv3.Version("k"), "=", 0)).Then(clientv3.OpPut("k", "1"), clientv3.OpGet("", clientv3.WithPrefix())).Commit()
	if err != nil || !txn.Succeeded || string(txn.Responses[1].GetResponseRange().Kvs[0].Key) != "k" {
		t.Fatalf("%v, %v", txn, err)
	}
	if got, err := namespaced.Get(t.Context(), "\x00", clientv3.WithFromKey()); err != nil || got.Count != 1 {
		t.Errorf("all keys of the namespace: %v, %v", got, err)
	}
	if got, err := direct.Get(t.Context(), "part/k"); err != nil || got.Count != 1 {
		t.Errorf("a key of the namespace: %v, %v", got, err)
	}

	if list, err := namespaced.MemberList(t.Context()); err != nil || len(list.Members) != 1 || len(list.Members[0].ClientURLs) != 1 || list.Members[0].ClientURLs[0] != namespaced.Endpoints()[0] {
		t.Errorf("members: %v, %v", list, err)
	}
	resp, err := http.Get("http://" + metrics + "/health")
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("health: %v, %v", resp, err)
	}

	for _, args := range [][]string{{"user", "add", "root:right"}, {"user", "grant-role", "root", "root"}, {"auth", "enable"}} {
		g.Members[0].Run(conclave, args...)
	}
	if _, err := namespaced.Put(t.Context(), "k", "2"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("anonymous write: %v", err)
	}
	root := dialAt(t, clientv3.Config{Username: "root", Password: "right"}, namespaced.Endpoints()[0])
	if _, err := root.Put(t.Context(), "k", "3"); err != nil {
		t.Errorf("write as root: %v", err)
	}
}

// The proxy's clients do not get the permissions of its certificate.
func TestProxy_certificate(t *testing.T) {
	t.Parallel()
	g := start(t, 1, true)
	client := dialAt(t, clientv3.Config{}, startProxy(g, "grpc-proxy", g.ClientFlags()...))

	g.Members[0].Run(conclave, "auth", "disable")
	if _, err := client.Put(t.Context(), "k", "1"); err != nil {
		t.Fatal(err)
	}

	g.Members[0].Run(conclave, "auth", "enable")
	if out, err := g.Members[0].Ctl(conclave, "put", "k", "2"); err != nil {
		t.Fatalf("direct write with root's certificate: %s", out)
	}
	if got, err := client.Put(t.Context(), "k", "3"); !errors.Is(err, rpctypes.ErrInvalidAuthToken) {
		t.Errorf("a client that has not logged in writes: %v, %v", got, err)
	}
}
