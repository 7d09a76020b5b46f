package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

var everyPhase = flag.Bool("everyphase", false, "TestCluster_smallLoad has everything happen to the members, and not only a compaction")

// The load on a small cluster continues through each disruption of the members. Every kind of
// operation succeeds before and after.
func TestCluster_smallLoad(t *testing.T) {
	t.Parallel()
	o, err := clusterOptions([]string{"-systems=conclave", "-dir=" + t.TempDir(), "-scale=0.002", "-apiservers=1", "-duration=10ms"})
	if err != nil {
		t.Fatal(err)
	}

	err = withBench(t.Context(), o, func(ctx context.Context, b *bench) error {
		k, err := b.startCluster(ctx, conclaveSystem)
		if err != nil {
			return err
		}
		l, err := b.newKubeLoad(ctx, k)
		if err != nil {
			return err
		}
		defer l.close()

		l.enableOnly(allCauses...)
		first := slices.IndexFunc(phases, func(p phase) bool { return p.name == "compaction" })
		last := first + 1
		if *everyPhase {
			last = len(phases)
		}

		for _, p := range phases[first:last] {
			if err := p.run(l, ctx); err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			t.Logf("after %s", p.description)

			began := time.Now()
			for _, kind := range kinds {
				if err := await(ctx, p.name+": "+kind, func(context.Context) error {
					if l.tally.between(began, time.Now(), kind).offered == 0 {
						return fmt.Errorf("no operation since")
					}
					return nil
				}); err != nil {
					return err
				}
			}
		}

		return checkCacheReads(ctx, l)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkCacheReads starts an API server with -cache-reads beside a load, and reads through it.
func checkCacheReads(ctx context.Context, running *kubeLoad) error {
	l := &kubeLoad{bench: running.bench, cluster: running.cluster, recorded: running.recorded, tally: newTally(), cacheReads: true}
	s, err := l.startServer(ctx)
	if err != nil {
		return err
	}
	defer s.close()

	// Nothing writes secrets, so only a progress request advances their cache.
	for _, resource := range []string{"secrets", "pods", "leases"} {
		put, err := s.client("").Put(ctx, "unwatched", "")
		if err != nil {
			return err
		}
		if err := s.attempt(ctx, step{request: reqGet, resource: resource}, &storedObject{key: registry + resource + "/a"}); err != nil {
			return err
		}
		if reached, _ := s.cacheOf(resource).progress(); reached < put.Header.Revision {
			return fmt.Errorf("a get of %s returned at revision %d of its cache, after a put at %d", resource, reached, put.Header.Revision)
		}
	}

	if err := s.get(ctx, "events", registry+"events/a"); err != nil { // they have no cache
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, server := range []*apiServer{s, running.servers[0]} {
		resp := <-(&watchCache{apiServer: server, client: server.clients[0], prefix: registry + "leases/", rev: -1}).watch(ctx)
		if len(resp.Events) == 0 || (resp.Events[0].PrevKv == nil) != server.cacheReads {
			return fmt.Errorf("with cacheReads %t, a watch received %v, error %w", server.cacheReads, resp.Events, resp.Err())
		}
	}
	return nil
}

func TestCluster_refusalNamesFlag(t *testing.T) {
	for _, flag := range []string{"-scale=0", "-scale=1.5", "-nodes=0", "-apiservers=0"} {
		name, _, _ := strings.Cut(flag, "=")
		if _, err := clusterOptions([]string{"-systems=conclave", flag}); err == nil || !strings.Contains(err.Error(), name+" ") {
			t.Errorf("%s: error %v does not name it", flag, err)
		}
	}
}

// Each cause generates the recorded number of steps on average, and a pod's steps are in order.
func TestKubeLoad_steps(t *testing.T) {
	recorded, err := readRecording()
	if err != nil {
		t.Fatal(err)
	}

	l := &kubeLoad{recorded: recorded}
	for _, cause := range []string{causeRenewal, causeReport, causePod, causeEnd} {
		want := 0.0
		got := 0
		for _, row := range recorded.Causes[cause] {
			want += row.Times * float64(len(row.Resources))
		}

		const turns = 10_000
		for range turns {
			steps := l.steps(cause)
			got += len(steps)
			if cause == causePod && steps[0].request != reqCreate {
				t.Fatalf("a pod begins with %+v", steps[0])
			}
			if last := steps[len(steps)-1]; cause == causeEnd && (last.request != reqDelete || last.stale) {
				t.Fatalf("a pod ends with %+v", last)
			}
		}

		if mean := float64(got) / turns; want == 0 || mean < 0.95*want || mean > 1.05*want {
			t.Errorf("%s: %.2f requests, want %.2f", cause, mean, want)
		}
	}
}

func TestRecording_demand(t *testing.T) {
	r := recording{Causes: map[string][]recorded{causePod: {
		{Request: reqCreate, Resources: []string{"pods"}, Times: 1, Bytes: sizes{100, 100, 100, 100, 300}},
		{Request: reqGet, Resources: []string{"pods", "nodes"}, Times: 2},
	}}}
	if got, want := r.demandOf(causePod, 1000, 10*time.Second), (demand{times: 100, writes: 100, gets: 400, bytes: 12_500}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestSizes_pickWithinQuartiles(t *testing.T) {
	all := sizesOf([]int{9, 1, 5, 3, 7})
	if !slices.Equal(all, sizes{1, 3, 5, 7, 9}) {
		t.Fatalf("sizes %v", all)
	}
	for range 1000 {
		if n := all.pick(); n < 1 || n > 9 {
			t.Fatalf("%d is none of the sizes", n)
		}
	}
}

func TestShapeOf_requestsOfAPIServer(t *testing.T) {
	key := registry + "pods/default/web"
	at := func(rev int64) []*pb.Compare {
		return []*pb.Compare{{Key: []byte(key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: rev}}}
	}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: 1}}}
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key)}}}

	for _, c := range []struct {
		method  string
		message proto.Message
		want    string
	}{
		{"Txn", &pb.TxnRequest{Compare: at(0), Success: []*pb.RequestOp{put}}, reqCreateLeased},
		{"Txn", &pb.TxnRequest{Compare: at(7), Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{get}}, reqUpdateLeased},
		{"Txn", &pb.TxnRequest{Compare: at(7), Success: []*pb.RequestOp{put, put}}, ""},
		{"Range", &pb.RangeRequest{Key: []byte(key), Limit: 1}, reqGet},
		{"Range", &pb.RangeRequest{Key: []byte(key), Serializable: true}, ""},
		{"Put", &pb.PutRequest{}, ""},
	} {
		m, err := proto.Marshal(c.message)
		if err != nil {
			t.Fatal(err)
		}

		shape, _, err := shapeOf("/etcdserverpb.KV/"+c.method, m)
		if c.want == "" {
			if err == nil || !strings.Contains(err.Error(), c.method) {
				t.Errorf("%v: shape %+v, error %v, want an error that names the method", c.message, shape, err)
			}
			continue
		}
		if err != nil || shape != (shapeKey{c.want, "pods"}) {
			t.Errorf("%v: %+v, %v, want %s", c.message, shape, err, c.want)
		}
	}
}
