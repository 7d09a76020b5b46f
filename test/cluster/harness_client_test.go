package cluster_test

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func client(t *testing.T, endpoints ...string) *clientv3.Client {
	t.Helper()
	c, err := testcluster.NewClient(t, clientv3.Config{Endpoints: endpoints, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func withAllKeys() []clientv3.OpOption {
	return []clientv3.OpOption{clientv3.WithPrefix()}
}

// smallWindow is for clients that stop reading a stream. gRPC's default window can grow to 16 MiB,
// and then the member does not have to wait.
func smallWindow() grpc.DialOption { return grpc.WithStaticStreamWindowSize(64 << 10) }

// testContext returns a context whose timeout is long enough for a quick request on a busy machine.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// putThrough writes a key, or fails the test.
func putThrough(t *testing.T, cl *clientv3.Client, key, value string) {
	t.Helper()
	if _, err := cl.Put(testContext(t), key, value); err != nil {
		t.Fatal(err)
	}
}
