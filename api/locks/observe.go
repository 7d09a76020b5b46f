package locks

import (
	"bytes"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/outbox"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/kv"
)

// observer is one call of Observe.
type observer struct {
	*queue
	prefix string
	stream lockpb.Election_ObserveServer
	out    *outbox.Outbox
}

func newObserver(q *queue, name []byte, stream lockpb.Election_ObserveServer) *observer {
	client := func() budget.Client { return q.Client(stream.Context()) }
	return &observer{queue: q, prefix: prefixOf(name), stream: stream, out: outbox.New(stream, q.Memory, client)}
}

// Observe sends the leader, and then each new value and each new leader. If leaders follow each
// other quickly it may skip some, but never the last.
func (s *electionService) Observe(r *lockpb.LeaderRequest, stream lockpb.Election_ObserveServer) error {
	hold, err := s.queue.admit(stream.Context(), r.GetName(), nil)
	if err != nil {
		return err
	}
	defer hold.Release()

	o := newObserver(s.queue, r.GetName(), stream)
	defer o.out.Close()

	for first := true; ; first = false {
		req := oldestOf(o.prefix)
		req.Serializable = !first // a later read may use this member's state: a watch has shown what it lacked
		resp, err := o.KV.Range(stream.Context(), req)
		if err != nil {
			return o.clientError(err)
		}

		var leader *lockpb.LeaderResponse
		if len(resp.Kvs) > 0 {
			leader = &lockpb.LeaderResponse{Header: resp.Header, Kv: resp.Kvs[0]}
		} else if leader, err = o.next(resp.Header.Revision + 1); err != nil {
			return err
		}
		if leader == nil {
			continue
		}

		if cost := o.out.Cost(1, proto.Size(leader)); !o.out.TryReserve(cost) {
			if err := o.out.Reserve(stream.Context(), cost); err != nil {
				return err
			}
			continue // read again, so that the value need not stay in memory during the wait
		}

		key, from := bytes.Clone(leader.Kv.Key), leader.Header.Revision+1 // the key shares the memory of the value
		if err := o.send(leader, true); err != nil {
			return err
		}
		if err := o.follow(key, from); err != nil {
			return err
		}
	}
}

// send sends a response. The last response of a reservation holds that memory until it is written.
func (o *observer) send(r *lockpb.LeaderResponse, last bool) error {
	size := proto.Size(r)
	if !last || o.out.Cost(1, size) == 0 {
		return o.out.Send(r)
	}
	m := outbox.NewMessage(size)
	if err := m.Append(r); err != nil {
		return err
	}
	return o.out.SendReserved(m)
}

// next waits for the first candidate. It returns nil if the caller should read again.
func (o *observer) next(from int64) (*lockpb.LeaderResponse, error) {
	var leader *lockpb.LeaderResponse
	err := o.watch(kv.Watch{Key: []byte(o.prefix), End: prefixEnd(o.prefix), Start: from, NoDelete: true},
		func(_ *pb.ResponseHeader, e *mvccpb.Event, _ bool) (bool, error) {
			leader = &lockpb.LeaderResponse{Header: o.Member.Header(e.Kv.ModRevision), Kv: e.Kv}
			return false, nil
		})
	return leader, err
}

// follow sends the values of a leader until its key is deleted.
func (o *observer) follow(key []byte, from int64) error {
	return o.watch(kv.Watch{Key: key, Start: from}, func(h *pb.ResponseHeader, e *mvccpb.Event, last bool) (bool, error) {
		if e.Type == mvccpb.Event_DELETE {
			return false, nil
		}
		return true, o.send(&lockpb.LeaderResponse{Header: h, Kv: e.Kv}, last)
	})
}

// An eventHandler gets an event, and whether it is the last of its update.
type eventHandler func(h *pb.ResponseHeader, e *mvccpb.Event, last bool) (more bool, err error)

// watch calls handle for each event until handle returns false or an error. It also returns if the
// history that it should begin with is compacted.
func (o *observer) watch(spec kv.Watch, handle eventHandler) error {
	s := o.Member.NewWatchStream()
	defer s.Close()
	if _, err := s.Create(0, spec); err != nil {
		return err
	}

	for {
		u, err := o.nextUpdate(o.stream.Context(), s)
		if err != nil {
			return err
		}
		if u.Kind == kv.Canceled {
			return nil
		}

		// Authorize the read for each event again, because permissions can change.
		user := auth.FromContext(o.stream.Context())
		req := &pb.WatchCreateRequest{Key: spec.Key, RangeEnd: spec.End}
		if err := auth.Reauthorize(o.Member.AuthView(), user, pb.Watch_Watch_FullMethodName, req, nil); err != nil {
			return err
		}

		for i, e := range u.Events {
			if more, err := handle(o.Member.Header(u.Rev), e.Proto(), i == len(u.Events)-1); err != nil || !more {
				return err
			}
		}
	}
}

// nextUpdate waits for an update, and for the memory of its events and of their responses.
func (o *observer) nextUpdate(ctx context.Context, s *kv.Stream) (kv.Update, error) {
	for {
		u, ok, err := s.Next()
		if cost := 2 * o.out.Cost(u.Size()); !o.out.TryReserve(cost) {
			s.Return(&u)
			if err := o.out.Reserve(ctx, cost); err != nil {
				return u, err
			}
			continue
		}
		if ok || err != nil {
			return u, err
		}

		o.out.Unreserve()
		select {
		case <-s.Wake():
		case <-ctx.Done():
			return u, ctx.Err()
		}
	}
}
