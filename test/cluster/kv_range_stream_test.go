package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// fill puts n keys with values of size bytes, in transactions.
func fill(t *testing.T, c *clientv3.Client, n, size int) {
	t.Helper()
	value := string(bytes.Repeat([]byte("v"), size))
	for i := 0; i < n; {
		var ops []clientv3.Op
		for len(ops) < 100 && len(ops)*size < 1<<20 && i < n {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("key-%06d", i), value))
			i++
		}
		if _, err := c.Txn(testContext(t)).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// mergeStream reads a complete stream and merges its parts.
func mergeStream(t *testing.T, stream pb.KV_RangeStreamClient) (all *pb.RangeResponse, parts int) {
	t.Helper()
	all = &pb.RangeResponse{}
	for ; ; parts++ {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all, parts
		}
		if err != nil {
			t.Fatal(err)
		}
		if all.Header != nil {
			t.Error("a part follows one with a header")
		}
		proto.Merge(all, m.RangeResponse)
	}
}

// A merged stream equals the Range response, with and without etcd's client.
func TestRangeStream_mergesToRange(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		fill(t, cl, 5000, 300)
		old := int64(20) // the 1,900th key and so on are not there yet
		if _, err := cl.Delete(testContext(t), "key-000100", clientv3.WithRange("key-000200")); err != nil {
			t.Fatal(err)
		}

		raw := pb.NewKVClient(cl.ActiveConnection())
		all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
		for name, change := range map[string]func(*pb.RangeRequest){
			"all":          func(*pb.RangeRequest) {},
			"ascending":    func(r *pb.RangeRequest) { r.SortOrder = pb.RangeRequest_ASCEND },
			"limit":        func(r *pb.RangeRequest) { r.Limit = 777 },
			"limit of 10":  func(r *pb.RangeRequest) { r.Limit = 10 },
			"old":          func(r *pb.RangeRequest) { r.Revision, r.Limit = old, 1500 },
			"keys only":    func(r *pb.RangeRequest) { r.KeysOnly = true },
			"count only":   func(r *pb.RangeRequest) { r.CountOnly = true },
			"one key":      func(r *pb.RangeRequest) { r.Key, r.RangeEnd = []byte("key-000001"), nil },
			"no key":       func(r *pb.RangeRequest) { r.Key, r.RangeEnd = []byte("zzz"), nil },
			"serializable": func(r *pb.RangeRequest) { r.Serializable = true },
		} {
			r := proto.Clone(all).(*pb.RangeRequest)
			change(r)

			want, err := raw.Range(testContext(t), r)
			if err != nil {
				t.Fatal(err)
			}
			stream, err := raw.RangeStream(testContext(t), r)
			if err != nil {
				t.Fatal(err)
			}
			if got, parts := mergeStream(t, stream); !proto.Equal(got, want) {
				t.Errorf("%s: %d parts have %d keys, %v, count %d; want %d keys, %v, count %d",
					name, parts, len(got.Kvs), got.Header, got.Count, len(want.Kvs), want.Header, want.Count)
			}
		}

		chunks, err := cl.GetStream(testContext(t), "key", clientv3.WithPrefix())
		if err != nil {
			t.Fatal(err)
		}
		got, err := clientv3.GetStreamToGetResponse(chunks)
		if err != nil || got.Count != 4900 || len(got.Kvs) != 4900 {
			t.Errorf("etcd's client: %v, %d keys", err, len(got.Kvs))
		}
	})
}

// If a stream is refused, the client gets the error at its first receive.
func TestRangeStream_refusals(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		fill(t, cl, 300, 10)
		if _, err := cl.Compact(testContext(t), 3); err != nil {
			t.Fatal(err)
		}

		k := []byte("k")
		for name, x := range map[string]struct {
			r    *pb.RangeRequest
			code codes.Code
			text string
		}{
			"no key":      {&pb.RangeRequest{}, codes.InvalidArgument, "etcdserver: key is not provided"},
			"sort order":  {&pb.RangeRequest{Key: k, SortOrder: 3}, codes.InvalidArgument, "etcdserver: invalid sort option"},
			"sort target": {&pb.RangeRequest{Key: k, SortTarget: 5}, codes.InvalidArgument, "etcdserver: invalid sort option"},
			"descending":  {&pb.RangeRequest{Key: k, SortOrder: 2}, codes.Unimplemented, "RangeStream does not support custom sort orders"},
			"by version":  {&pb.RangeRequest{Key: k, SortOrder: 1, SortTarget: 1}, codes.Unimplemented, "RangeStream does not support custom sort orders"},
			"filter":      {&pb.RangeRequest{Key: k, MinModRevision: 1}, codes.Unimplemented, "RangeStream does not support revision filters"},
			"future":      {&pb.RangeRequest{Key: k, Revision: 99}, codes.OutOfRange, "etcdserver: mvcc: required revision is a future revision"},
			"compacted":   {&pb.RangeRequest{Key: k, Revision: 2}, codes.OutOfRange, "etcdserver: mvcc: required revision has been compacted"},
		} {
			stream, err := pb.NewKVClient(cl.ActiveConnection()).RangeStream(testContext(t), x.r)
			if err != nil {
				t.Fatalf("%s: refused before the first receive: %v", name, err)
			}
			_, err = stream.Recv()
			if s := status.Convert(err); s.Code() != x.code || s.Message() != x.text {
				t.Errorf("%s: %v %q, want %v %q", name, s.Code(), s.Message(), x.code, x.text)
			}
		}
	})
}

// Clients that stop reading use little memory and delay nobody. If the revision they read is
// compacted, they get an error.
func TestRangeStream_stalledReaders(t *testing.T) {
	testkit.SkipIfShort(t, "fills 48 MiB, and measures the heap, which the race detector changes")
	testcluster.Run(t, func(t *testing.T) {
		const readers, keys, value = 20, 3000, 16 << 10 // values that are read from the file
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		fill(t, cl, keys, value)

		// Use fixed flow-control windows, because the client's buffers count toward the measured heap.
		reader, err := grpc.NewClient(strings.TrimPrefix(c.Endpoints()[0], "http://"), testcluster.DialOption(t),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(4<<20))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = reader.Close() })

		before := heapInUse()
		var streams []pb.KV_RangeStreamClient
		for range readers {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(cancel)
			stream, err := pb.NewKVClient(reader).RangeStream(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := stream.Recv(); err != nil {
				t.Fatal(err)
			}
			streams = append(streams, stream)
		}

		other := client(t, c.Endpoints()...)
		for i := range 200 {
			putThrough(t, other, fmt.Sprint("other-", i), "v")
		}
		if grown := heapInUse() - before; grown > readers*4<<20 {
			t.Errorf("%d stalled readers of %d MiB hold %d MiB", readers, keys*value>>20, grown>>20)
		}
		resp, err := other.Put(testContext(t), "last", "v")
		if err != nil {
			t.Fatal(err)
		}

		// Half of them resume reading, at the revision they began with.
		for _, s := range streams[:readers/2] {
			all, _ := mergeStream(t, s)
			if len(all.Kvs) != keys-10 { // without the part received above
				t.Errorf("%d keys", len(all.Kvs))
			}
		}

		if _, err := other.Compact(testContext(t), resp.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
			t.Fatal(err)
		}
		for _, s := range streams[readers/2:] {
			err := error(nil)
			for err == nil {
				_, err = s.Recv()
			}
			if got, want := status.Convert(err), status.Convert(rpctypes.ErrGRPCCompacted); got.Message() != want.Message() || got.Code() != want.Code() {
				t.Errorf("after the compaction: %v", err)
			}
		}
	})
}

// heapInUse returns the heap in use, in bytes. It collects garbage twice, to empty the pools.
func heapInUse() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
