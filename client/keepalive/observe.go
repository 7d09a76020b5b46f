package keepalive

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Observe sends the leader of an election, and then each new proposal and each new leader. It may
// skip some, but never the last. The channel is closed when ctx is done or a request fails. Unlike
// etcd's Election.Observe, it continues if its watch resumes at a compacted revision.
func Observe(ctx context.Context, client *clientv3.Client, name string) <-chan *clientv3.GetResponse {
	leaders := make(chan *clientv3.GetResponse)
	o := &observer{client: client, prefix: QueuePrefix(name), leaders: leaders}

	go func() {
		defer close(leaders)
		for ctx.Err() == nil {
			if err := o.followLeader(ctx); err != nil {
				return
			}
		}
	}()
	return leaders
}

// observer is one call of Observe.
type observer struct {
	client  *clientv3.Client
	prefix  string
	leaders chan<- *clientv3.GetResponse
	last    *mvccpb.KeyValue // the latest that was sent
}

// followLeader sends the proposals of the current or next leader, until its key is deleted or a
// compaction cancels the watch.
func (o *observer) followLeader(ctx context.Context) error {
	header, leader, err := o.awaitLeader(ctx)
	if err != nil {
		return err
	}
	o.send(ctx, header, leader)

	sendUntilDeleted := func(resp clientv3.WatchResponse, e *clientv3.Event) bool {
		if e.Type == clientv3.EventTypeDelete {
			return true
		}
		o.send(ctx, resp.Header, e.Kv)
		return false
	}
	return watchUntil(ctx, o.client, string(leader.Key), sendUntilDeleted, clientv3.WithRev(header.Revision+1))
}

// awaitLeader returns the leader, and a header with a revision at which it led. If there is none, it
// waits for the first candidate. It reads again only after a new compaction.
func (o *observer) awaitLeader(ctx context.Context) (header *pb.ResponseHeader, leader *mvccpb.KeyValue, err error) {
	takeCandidate := func(resp clientv3.WatchResponse, e *clientv3.Event) bool {
		if e.Type != clientv3.EventTypePut {
			return false
		}
		leader = e.Kv
		header = resp.Header
		header.Revision = leader.ModRevision // the response may contain later revisions
		return true
	}

	for leader == nil {
		resp, err := o.client.Get(ctx, o.prefix, clientv3.WithFirstCreate()...)
		if err != nil {
			return nil, nil, err
		}
		if len(resp.Kvs) > 0 {
			return resp.Header, resp.Kvs[0], nil
		}

		err = watchUntil(ctx, o.client, o.prefix, takeCandidate, clientv3.WithPrefix(), clientv3.WithRev(resp.Header.Revision))
		if err != nil {
			return nil, nil, err
		}
	}
	return header, leader, nil
}

// send sends a proposal, unless it is the previous one, read again after a compaction.
func (o *observer) send(ctx context.Context, header *pb.ResponseHeader, leader *mvccpb.KeyValue) {
	sameKey := string(leader.Key) == string(o.last.GetKey())
	if sameKey && leader.ModRevision == o.last.GetModRevision() {
		return
	}
	o.last = leader

	select {
	case o.leaders <- &clientv3.GetResponse{Header: header, Kvs: []*mvccpb.KeyValue{leader}}:
	case <-ctx.Done():
	}
}
