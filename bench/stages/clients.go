package main

import (
	"cmp"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// results is the fsm.Sink of a member that received all requests, and so builds all responses.
type results struct {
	txns, conflicts int
	err             error // the first one
}

func (r *results) Deliver(_, _ uint64, results []fsm.Result) {
	for _, result := range results {
		r.err = cmp.Or(r.err, result.Err)
		result.Owed.Drop() // a member reads these values on the request's goroutine
		if txn, ok := result.Response.(*pb.TxnResponse); ok {
			r.txns++
			if !txn.Succeeded {
				r.conflicts++
			}
		}
	}
}

func (*results) Wants(uint64) bool              { return true }
func (*results) LeasesChanged([]kv.LeaseChange) {}
func (*results) Opened(uint64)                  {}
func (*results) Published(*fsm.View)            {}
func (*results) Installed(*fsm.View)            {}

// fieldEvents is the number of the field WatchResponse.events.
const fieldEvents = 11

// An apiServer has the watches of one kube-apiserver: a stream for each resource.
type apiServer struct {
	streams       []*kv.Stream
	message       []byte // reused, like the buffers of package api
	events, prevs int
}

func (s *apiServer) watch(hub *kv.Hub, resources []string, prevKV bool) error {
	for _, name := range resources {
		stream := hub.NewStream()
		s.streams = append(s.streams, stream)
		if _, err := stream.Create(0, kv.Watch{Key: []byte("/registry/" + name + "/"), End: []byte("/registry/" + name + "0"), PrevKV: prevKV}); err != nil {
			return fmt.Errorf("watch %s: %w", name, err)
		}
	}
	return nil
}

// receive encodes the responses for all pending events.
func (s *apiServer) receive() error {
	for _, stream := range s.streams {
		select {
		case <-stream.Wake():
		default:
			continue
		}

		for {
			u, ok, err := stream.Next()
			if ok {
				err = s.encode(u)
			}
			if err != nil {
				return err
			}
			if !ok {
				break
			}
		}
	}
	return nil
}

// encode encodes a response as package api does: without prev_kv, it copies the stored records.
func (s *apiServer) encode(u kv.Update) (err error) {
	s.events += len(u.Events)
	resp := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: u.Rev, RaftTerm: term}, WatchId: u.ID}
	if u.PrevKV {
		for _, e := range u.Events {
			resp.Events = append(resp.Events, e.WithPrev())
			if e.WithPrev().PrevKv != nil {
				s.prevs++
			}
		}
	}
	s.message, err = proto.MarshalOptions{}.MarshalAppend(s.message[:0], resp)
	if !u.PrevKV {
		for _, e := range u.Events {
			s.message = e.AppendField(s.message, fieldEvents)
		}
	}
	return err
}
