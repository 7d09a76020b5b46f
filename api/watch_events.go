package api

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/outbox"
	"github.com/conclave-kv/conclave/kv"
)

// sendEvents sends the events of an update once there is memory for them. resp has the other fields.
func (w *watchStream) sendEvents(ctx context.Context, resp *pb.WatchResponse, u *kv.Update, start time.Time) error {
	events, size := u.Size()
	cost := w.costOf(u)
	ok, err := w.reserve(ctx, u, cost)
	if !ok {
		return err
	}
	defer w.out.Unreserve()

	switch {
	case u.Fragment && size >= w.fragmentBytes:
		err = w.sendFragments(resp, u)
	case cost == 0 && len(u.Events) > 0:
		err = w.sendShort(resp, u)
	default:
		err = w.sendLong(resp, u, size)
	}
	if errors.Is(err, kv.ErrCompacted) || errors.Is(err, kv.ErrLost) { // the next update cancels the watch
		return nil
	}

	w.durations.observeSend(events, time.Since(start))
	return err
}

// sendShort sends a response whose memory is not counted.
func (w *watchStream) sendShort(resp *pb.WatchResponse, u *kv.Update) error {
	if !u.PrevKV {
		return w.out.Send(&eventsResponse{header: resp.Header, id: resp.WatchId, events: u.Events})
	}
	resp.Events = make([]*mvccpb.Event, len(u.Events))
	for i, e := range u.Events {
		resp.Events[i] = e.WithPrev()
	}
	return w.out.Send(resp)
}

// sendLong sends events of at most size bytes in one response.
func (w *watchStream) sendLong(resp *pb.WatchResponse, u *kv.Update, size int) error {
	m := outbox.NewMessage(size + responseFraming)
	if err := m.Append(resp); err != nil {
		return err
	}
	if err := u.Each(func(e *kv.Event) error { return appendEvent(m, e, u.PrevKV) }); err != nil {
		return err
	}
	u.Events = nil // only the message is counted while the client reads
	return w.out.SendReserved(m)
}

// sendFragments sends events in several responses. The other fields of each follow its events, because
// only then is it known whether the response is the last.
func (w *watchStream) sendFragments(resp *pb.WatchResponse, u *kv.Update) error {
	m := outbox.NewMessage(w.fragmentBytes + responseFraming)
	resp.Fragment = true

	err := u.Each(func(e *kv.Event) error {
		size := e.FieldSize(fieldEvents)
		if u.PrevKV {
			size = proto.Size(e.WithPrev())
		}
		if len(m.Data) > 0 && len(m.Data)+size >= w.fragmentBytes {
			if err := m.Append(resp); err != nil {
				return err
			}
			if err := w.out.Send(m); err != nil {
				return err
			}
			m = outbox.NewMessage(max(w.fragmentBytes, size) + responseFraming)
		}
		return appendEvent(m, e, u.PrevKV)
	})
	if err != nil {
		return err
	}

	resp.Fragment = false
	if err := m.Append(resp); err != nil {
		return err
	}
	return w.out.SendReserved(m)
}

// appendEvent adds an event to an encoded pb.WatchResponse.
func appendEvent(m *outbox.Message, e *kv.Event, prevKV bool) (err error) {
	before := len(m.Data)
	if prevKV {
		m.Data = protowire.AppendTag(m.Data, fieldEvents, protowire.BytesType)
		m.Data = protowire.AppendVarint(m.Data, uint64(proto.Size(e.WithPrev())))
		m.Data, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(m.Data, e.WithPrev())
	} else {
		m.Data = e.AppendField(m.Data, fieldEvents)
	}
	m.Payload += len(m.Data) - before
	return err
}
