package keepalive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

var errExpired = errors.New("expired")

// fakeQueue stores the keys of the queue "q". Its watches get only the responses that a test sends.
type fakeQueue struct {
	*fakeCluster
	options Options
	keys    []*mvccpb.KeyValue // oldest first
}

func newFakeQueue(t *testing.T) *fakeQueue {
	cluster, o := newFakeCluster(t)
	q := &fakeQueue{fakeCluster: cluster, options: o}
	o.Client.KV = clientv3.NewKVFromKVClient(q, nil)
	o.Client.Watcher = q
	return q
}

func (q *fakeQueue) Watch(ctx context.Context, _ string, _ ...clientv3.OpOption) clientv3.WatchChan {
	responses := make(chan clientv3.WatchResponse, 1)
	go func() {
		defer close(responses)
		select {
		case resp := <-q.events:
			responses <- resp
		case <-ctx.Done():
		}
	}()
	return responses
}

func (q *fakeQueue) Range(_ context.Context, req *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	keys := slices.DeleteFunc(slices.Clone(q.keys), func(kv *mvccpb.KeyValue) bool {
		tooNew := req.MaxCreateRevision > 0 && kv.CreateRevision > req.MaxCreateRevision
		return tooNew || !strings.HasPrefix(string(kv.Key), string(req.Key))
	})
	if req.SortOrder == pb.RangeRequest_DESCEND {
		slices.Reverse(keys)
	}
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: q.rev}, Kvs: keys[:min(1, len(keys))]}, nil
}

func (q *fakeQueue) Txn(ctx context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	q.add(string(req.Success[0].GetRequestPut().Key))
	oldest, err := q.Range(ctx, req.Success[1].GetRequestRange())
	responses := []*pb.ResponseOp{{}, {Response: &pb.ResponseOp_ResponseRange{ResponseRange: oldest}}}
	return &pb.TxnResponse{Header: oldest.Header, Succeeded: true, Responses: responses}, err
}

func (q *fakeQueue) add(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rev++
	q.keys = append(q.keys, &mvccpb.KeyValue{Key: []byte(key), CreateRevision: q.rev, ModRevision: q.rev})
}

func (q *fakeQueue) remove(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rev++
	q.keys = slices.DeleteFunc(q.keys, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == key })
}

// respond sends a response to the current watch, and waits for its effects.
func (q *fakeQueue) respond(t *testing.T, resp clientv3.WatchResponse) {
	t.Helper()
	synctest.Wait()
	select {
	case q.events <- resp:
	default:
		t.Fatal("nothing is watching")
	}
	synctest.Wait()
}

// compact cancels the current watch, as a member does if it resumes at a compacted revision.
func (q *fakeQueue) compact(t *testing.T) {
	t.Helper()
	q.respond(t, clientv3.WatchResponse{Canceled: true, CompactRevision: 1})
}

// startWaiter queues the key q/1 of lease 1 between q/holder and q/later, and returns its result.
func (q *fakeQueue) startWaiter(t *testing.T) <-chan error {
	t.Helper()
	lease, err := Grant(t.Context(), q.options)
	if err != nil {
		t.Fatal(err)
	}

	q.add("q/holder")
	result := make(chan error, 1)
	go func() {
		result <- lease.Await(nil, errExpired, func(ctx context.Context) error {
			_, err := lease.Acquire(ctx, "q", "")
			return err
		})
	}()
	synctest.Wait()

	q.add("q/later")
	return result
}

func TestAcquire_afterCompaction(t *testing.T) {
	deletion := clientv3.WatchResponse{Events: []*clientv3.Event{{Type: clientv3.EventTypeDelete}}}

	for name, c := range map[string]struct {
		then func(*testing.T, *fakeQueue)
		want error
	}{
		"the holder leaves": {then: func(t *testing.T, q *fakeQueue) {
			q.remove("q/holder")
			q.respond(t, deletion)
		}},
		"the holder's deletion is compacted": {then: func(t *testing.T, q *fakeQueue) {
			q.remove("q/holder")
			q.compact(t)
		}},
		"the waiter's deletion is compacted": {want: errExpired, then: func(t *testing.T, q *fakeQueue) {
			q.remove("q/1")
			q.remove("q/holder")
			q.compact(t)
		}},
		"the waiter's key is created again": {want: errExpired, then: func(t *testing.T, q *fakeQueue) {
			q.remove("q/1")
			q.add("q/1")
			q.remove("q/holder")
			q.compact(t)
		}},
		"the lease is revoked": {want: errExpired, then: func(t *testing.T, q *fakeQueue) {
			q.Revoke(t.Context(), 1)
		}},
		"the watch is closed": {want: errWatchClosed, then: func(t *testing.T, q *fakeQueue) {
			q.respond(t, clientv3.WatchResponse{})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := newFakeQueue(t)
				result := q.startWaiter(t)

				q.compact(t)
				if len(result) > 0 {
					t.Fatalf("the wait ended while the lock was held: %v", <-result)
				}

				c.then(t, q)
				if err := <-result; !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}

func TestObserve_afterCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue(t)
		leaders := Observe(t.Context(), q.options.Client, "q")

		expect := func(when, want string) {
			t.Helper()
			got := "nothing"
			select {
			case leader, open := <-leaders:
				got = "closed"
				if open {
					got = string(leader.Kvs[0].Key)
				}
			default:
			}
			if got != want {
				t.Fatalf("%s: got %s, want %s", when, got, want)
			}
		}

		q.compact(t)
		expect("without a candidate", "nothing")

		q.add("q/first")
		q.add("q/second")
		q.compact(t)
		expect("after a missed election", "q/first")

		q.compact(t)
		expect("with the same leader", "nothing")

		q.remove("q/first")
		q.compact(t)
		expect("after a missed resignation", "q/second")

		q.respond(t, clientv3.WatchResponse{Canceled: true, CancelReason: "permission denied"})
		expect("after another error", "closed")
	})
}
