package source

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
)

func TestCluster_Wrap(t *testing.T) {
	cause := errors.New("check --cacert, --cert and --endpoints")
	err := (&Cluster{Name: "destination", FlagPrefix: "--dest-"}).Wrap(cause)
	if want := "destination: check --dest-cacert, --dest-cert and the destination"; err.Error() != want || !errors.Is(err, cause) {
		t.Errorf("got %q, want %q with its cause", err, want)
	}
	if err := new(Cluster).Wrap(cause); err.Error() != cause.Error() {
		t.Errorf("the cluster of the global flags: got %q", err)
	}
}

// oneEventSource closes each watch stream after one event.
type oneEventSource struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	streams atomic.Int32
}

func (*oneEventSource) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{}}, nil
}

func (s *oneEventSource) Watch(stream pb.Watch_WatchServer) error {
	s.streams.Add(1)
	var start int64
	for id := range int64(2) { // the idle watch, then the real one
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		start = req.GetCreateRequest().GetStartRevision()
		if err := stream.Send(&pb.WatchResponse{WatchId: id, Created: true}); err != nil {
			return err
		}
	}
	return stream.Send(&pb.WatchResponse{WatchId: 1, Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: start}}}})
}

// A closed stream is reported as a retryable error, and is not reopened.
func TestWithWatch_neverResumes(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	source := &oneEventSource{}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, source)
	pb.RegisterWatchServer(server, source)
	go server.Serve(ln)
	defer server.Stop()

	cl, err := (&client.Options{Endpoints: []string{"http://" + ln.Addr().String()}}).Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	var revisions []int64
	err = WithWatch(t.Context(), cl, "", func(ctx context.Context, w *Watch) error {
		return w.Each(ctx, 7, func(resp *pb.WatchResponse) error {
			revisions = append(revisions, resp.GetEvents()[0].GetKv().GetModRevision())
			return nil
		})
	})
	if !client.IsUnavailable(err) || !slices.Equal(revisions, []int64{7}) || source.streams.Load() != 1 {
		t.Errorf("got %v after revisions %v on %d streams", err, revisions, source.streams.Load())
	}
}
