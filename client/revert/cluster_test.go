package revert

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func TestScan_withoutRangeStream(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		unknown := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			if method == pb.KV_RangeStream_FullMethodName {
				method += "Unknown"
			}
			return open(ctx, desc, cc, method, opts...)
		}
		members := testcluster.Start(t, 1, testcluster.Options{})
		opts := client.Options{Endpoints: members.Endpoints(), Dialer: testcluster.Dialer(t), DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(unknown)}}
		cl, err := opts.Connect()
		testkit.Must(t, err)
		defer cl.Close()
		f := &fixture{t: t, Cluster: &Cluster{Client: cl, Timeout: time.Minute}}

		const keys = pageKeys + 2
		for i := range keys {
			f.set(fmt.Sprintf("a/%03d=old", i))
		}
		revision := f.set("b=outside")
		f.set(fmt.Sprintf("a/000 a/%03d=new a/999=new", keys-1))

		next := f.Scan(t.Context(), Prefix("a/"), revision)
		for i := range keys {
			if kv, err := next(); err != nil || string(kv.GetKey()) != fmt.Sprintf("a/%03d", i) || string(kv.GetValue()) != "old" {
				t.Fatalf("key %d is %v, %v", i, kv, err)
			}
		}
		if kv, err := next(); kv != nil || err != nil {
			t.Errorf("after the last key: %v, %v", kv, err)
		}
	})
}
