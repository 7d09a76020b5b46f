package relay

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// fakeMember is a member that follows another cluster, allows every request and has every revision.
type fakeMember struct{ Member }

func (fakeMember) Following() *member.Following               { return &member.Following{} }
func (fakeMember) Shown(context.Context) error                { return nil }
func (fakeMember) Confirm(context.Context, string, any) error { return nil }
func (fakeMember) AwaitRevision(context.Context, int64) error { return nil }
func (fakeMember) Changed() <-chan struct{}                   { return nil }
func (fakeMember) Header(rev int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{MemberId: 7, Revision: rev}
}

// replicator is the server's end of a stream whose other end is the test.
type replicator struct {
	serverStream
	ctx       context.Context
	requests  chan *conclavepb.RelayRequest
	responses chan *conclavepb.RelayAnswer
	served    chan error
}

func (r *replicator) Send(q *conclavepb.RelayRequest) error {
	select {
	case r.requests <- q:
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *replicator) Recv() (*conclavepb.RelayAnswer, error) {
	select {
	case a := <-r.responses:
		return a, nil
	case <-r.ctx.Done():
		return nil, r.ctx.Err()
	}
}

// withReplicator runs a test in fake time, on a Relay with one stream.
func withReplicator(t *testing.T, authorize func() error, test func(*testing.T, *Relay, *replicator)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		rl := New(Options{Member: fakeMember{}, Timeout: time.Minute, MaxRequestBytes: 3, Work: new(sync.WaitGroup)})
		r := &replicator{ctx: t.Context(), requests: make(chan *conclavepb.RelayRequest), responses: make(chan *conclavepb.RelayAnswer), served: make(chan error, 1)}
		go func() {
			_, err := rl.Serve(r.ctx, r, authorize)
			r.served <- err
		}()
		synctest.Wait()
		test(t, rl, r)
	})
}

func allow() error { return nil }

// A replicator that hangs, or whose host is lost, soon gets no more requests.
func TestRelay_silence(t *testing.T) {
	withReplicator(t, allow, func(t *testing.T, rl *Relay, r *replicator) {
		begun := time.Now()
		_, err := rl.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		if took := time.Since(begun); status.Code(err) != codes.Unavailable || took > heartbeatTimeout+connectTimeout+time.Second {
			t.Errorf("after %v: %v", took, err)
		}
		if err := <-r.served; !errors.Is(err, errHeartbeat) {
			t.Errorf("the stream closed with %v", err)
		}
	})
}

// The relay checks the size of a write, because a forwarded write bypasses the member's check.
func TestRelay_requestSize(t *testing.T) {
	withReplicator(t, allow, func(t *testing.T, rl *Relay, r *replicator) {
		large := &pb.PutRequest{Key: []byte("kk")}
		_, putErr := rl.Put(t.Context(), large)
		_, deleteErr := rl.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: large.Key})
		_, txnErr := rl.Txn(t.Context(), &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: large}}}})
		for _, err := range []error{putErr, deleteErr, txnErr} {
			if !errors.Is(err, member.ErrRequestTooLarge) {
				t.Fatalf("over the limit: %v", err)
			}
		}

		go func() {
			<-r.requests // the member's ID
			body, _ := proto.Marshal(&pb.PutResponse{Header: &pb.ResponseHeader{MemberId: 99, Revision: 5}})
			r.responses <- &conclavepb.RelayAnswer{Number: (<-r.requests).GetNumber(), Part: body}
		}()

		resp, err := rl.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		if h := resp.GetHeader(); err != nil || h.GetRevision() != 5 || h.GetMemberId() != 7 {
			t.Errorf("at the limit: %v, %v", resp, err)
		}
	})
}

// A replicator that is no longer authorized gets no requests.
func TestRelay_unauthorized(t *testing.T) {
	denied := errors.New("denied")
	withReplicator(t, func() error { return denied }, func(t *testing.T, rl *Relay, r *replicator) {
		<-r.requests // the member's ID
		if _, err := rl.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, errNoStream) {
			t.Errorf("put: %v", err)
		}
		if err := <-r.served; !errors.Is(err, denied) {
			t.Errorf("the stream closed with %v", err)
		}
	})
}
