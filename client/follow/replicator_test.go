package follow

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Errors of the new cluster get a remedy.
func TestClusterError_remedies(t *testing.T) {
	f := newReplicator(Options{Cluster: client.Options{Endpoints: []string{"new:2379"}}, Source: client.Options{Endpoints: []string{"old:2379"}}})
	for _, c := range []struct {
		err  error
		want string
	}{
		{status.Error(codes.Unimplemented, "unknown service"), "it is not conclave"},
		{rpctypes.ErrGRPCPermissionDenied, "--user must be root"},
		{rpctypes.ErrGRPCNoSpace, "--quota-backend-bytes"},
	} {
		if err := f.clusterError(c.err); !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%v became %q, want %q", c.err, err, c.want)
		}
	}
	if err := f.clusterError(status.Error(codes.Aborted, "")); !errors.Is(err, errStateChanged) {
		t.Errorf("a step that another replicator already applied: %v", err)
	}
}

// The events of a revision are its records, in order, and sub-revisions restart with each revision.
func TestRecordsOf_subRevisions(t *testing.T) {
	event := func(kind mvccpb.Event_EventType, key string, rev int64) *clientv3.Event {
		return &clientv3.Event{Type: kind, Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: rev, CreateRevision: rev, Version: 1}}
	}
	records, _, err := recordsOf([]*clientv3.Event{event(mvccpb.Event_PUT, "a", 5), event(mvccpb.Event_DELETE, "b", 5), event(mvccpb.Event_PUT, "a", 6)})
	if err != nil {
		t.Fatal(err)
	}

	for i, want := range []struct {
		main    int64
		sub     uint32
		deleted bool
		size    int
	}{{5, 0, false, 9}, {5, 1, true, 3}, {6, 0, false, 9}} {
		r := records[i]
		if r.GetMain() != want.main || r.GetSub() != want.sub || r.GetDeleted() != want.deleted || len(r.GetValue()) != want.size {
			t.Errorf("record %d is %v, want %v", i, r, want)
		}
	}
}

func TestParseClientStats_omitsOwnRequests(t *testing.T) {
	stats := parseClientStats(`# HELP etcd_server_client_requests_total The total number of client requests per client version.
etcd_server_client_requests_total{client_api_version="3.5",type="stream"} 2
etcd_server_client_requests_total{client_api_version="3.5",type="unary"} 40
etcd_server_client_requests_total{client_api_version="conclave-follow",type="unary"} 7
etcd_debugging_mvcc_watch_stream_total 3
`)
	if len(stats.requests) != 1 || stats.requests["3.5"] != 42 || stats.watches != 3 {
		t.Errorf("read %+v", stats)
	}
}

// laggingMember is a member whose HashKV fails with ErrGRPCFutureRev for the given number of calls.
type laggingMember struct {
	pb.MaintenanceClient
	calls int
}

func (l *laggingMember) HashKV(_ context.Context, r *pb.HashKVRequest, _ ...grpc.CallOption) (*pb.HashKVResponse, error) {
	if l.calls--; l.calls >= 0 {
		return nil, rpctypes.ErrGRPCFutureRev
	}
	return &pb.HashKVResponse{HashRevision: r.GetRevision()}, nil
}

// The member that computes the hash may lag behind the one that reported the revision.
func TestHashAt_laggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if hash, err := hashAt(t.Context(), &laggingMember{calls: 3}, 7); err != nil || hash.GetHashRevision() != 7 {
			t.Errorf("a member that catches up: %v, %v", hash, err)
		}
		if _, err := hashAt(t.Context(), &laggingMember{calls: math.MaxInt}, 7); err == nil || !strings.Contains(err.Error(), "revision 7 was not applied") {
			t.Errorf("a member that stays behind: %v", err)
		}
	})
}

// stepRecorder accepts every step.
type stepRecorder struct {
	conclavepb.FollowClient
	steps []string
}

func (*stepRecorder) Status(context.Context, *conclavepb.FollowStatusRequest, ...grpc.CallOption) (*conclavepb.FollowStatusResponse, error) {
	return &conclavepb.FollowStatusResponse{}, nil
}

func (s *stepRecorder) Step(_ context.Context, step *conclavepb.FollowStep, _ ...grpc.CallOption) (*conclavepb.FollowStatusResponse, error) {
	text := "finish copy"
	switch feed := step.GetFeed(); {
	case step.GetCopy() != nil:
		text = "start copy"
	case feed.GetCopy() != 0:
		text = fmt.Sprint("copy ", len(feed.GetRecords()))
	case feed != nil:
		text = fmt.Sprint(len(feed.GetRecords()), " after ", feed.GetAfter())
	}
	s.steps = append(s.steps, text)
	return &conclavepb.FollowStatusResponse{}, nil
}

// A step never ends inside a revision, unless the revision is sent as a copy.
func TestSendRevisions_keepsRevisionsAtomic(t *testing.T) {
	var records []*conclavepb.FollowRecord
	// Each inner slice is one revision, from 2 upward, with the sizes of its values in KiB.
	for i, sizes := range [][]int{{1}, {1}, {400, 400}, {1}, {600, 600, 600, 600}} {
		for _, kib := range sizes {
			records = append(records, &conclavepb.FollowRecord{Main: int64(i + 2), Value: make([]byte, kib<<10)})
		}
	}

	cluster := &stepRecorder{}
	last, err := (&replicator{service: cluster}).sendRevisions(t.Context(), 1, records)
	want := []string{"2 after 1", "2 after 3", "1 after 4", "start copy", "copy 1", "copy 1", "copy 1", "copy 1", "finish copy"}
	if last != 6 || err != nil || !slices.Equal(cluster.steps, want) {
		t.Errorf("got revision %d, %v, steps %q; want 6, steps %q", last, err, cluster.steps, want)
	}
}
