package api

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member"
)

// fakeReplicator stands in for "conclave follow". The test decides how it responds to each request.
type fakeReplicator struct {
	t        testing.TB
	stream   conclavepb.Relay_ServeClient
	cancel   context.CancelFunc
	requests chan *conclavepb.RelayRequest
}

// startReplicator makes a member follow another cluster, and connects a replicator to it.
func startReplicator(t testing.TB, f *fixture) *fakeReplicator {
	t.Helper()
	f.backend.following.Store(&member.Following{Name: "the source"})
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := conclavepb.NewRelayClient(f.etcd(t, f.urls[0]).ActiveConnection()).Serve(ctx)
	must(t, err)

	hello, err := stream.Recv()
	must(t, err)
	if hello.GetMember() != 7 || hello.GetNumber() != 0 {
		t.Fatalf("the first message is %v", hello)
	}

	p := &fakeReplicator{t: t, stream: stream, cancel: cancel, requests: make(chan *conclavepb.RelayRequest, 1000)}
	go func() {
		defer close(p.requests)
		for {
			q, err := stream.Recv()
			if err != nil {
				return
			}
			p.requests <- q
		}
	}()
	return p
}

// next returns the next request, which must have that method.
func (p *fakeReplicator) next(method string) *conclavepb.RelayRequest {
	p.t.Helper()
	select {
	case q := <-p.requests:
		if q.GetMethod() != method {
			p.t.Fatalf("got request %v, want %s", q, method)
		}
		return q
	case <-time.After(time.Minute):
		p.t.Fatalf("timed out waiting for a request for %s", method)
		return nil
	}
}

// respond sends a response in two parts.
func (p *fakeReplicator) respond(q *conclavepb.RelayRequest, resp proto.Message) {
	p.t.Helper()
	data, err := proto.Marshal(resp)
	must(p.t, err)
	must(p.t, p.stream.Send(&conclavepb.RelayAnswer{Number: q.GetNumber(), Part: data[:1], More: true}))
	must(p.t, p.stream.Send(&conclavepb.RelayAnswer{Number: q.GetNumber(), Part: data[1:]}))
}

func (p *fakeReplicator) refuse(q *conclavepb.RelayRequest, err error) error {
	s := status.Convert(err)
	return p.stream.Send(&conclavepb.RelayAnswer{Number: q.GetNumber(), Code: uint32(s.Code()), Message: s.Message()})
}

// startPut starts a put.
func startPut(t testing.TB, c *clientv3.Client) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := c.Put(t.Context(), "k", "v")
		done <- err
	}()
	return done
}

func (b *fakeBackend) advance(revision int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rev = revision
}

func (b *fakeBackend) hasKey(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.keys[key] != nil
}

func TestRelay_clientReadsItsOwnWrite(t *testing.T) {
	f := start(t, "http", nil)
	p := startReplicator(t, f)

	type answered struct {
		resp *clientv3.PutResponse
		err  error
	}
	done := make(chan answered, 1)
	c := f.etcd(t, f.urls[0])
	go func() {
		resp, err := c.Put(t.Context(), "k", "v")
		done <- answered{resp, err}
	}()

	q := p.next(pb.KV_Put_FullMethodName)
	var relayed pb.PutRequest
	must(t, proto.Unmarshal(q.GetRequest(), &relayed))
	if string(relayed.GetKey()) != "k" || string(relayed.GetValue()) != "v" || q.GetTimeoutMs() <= 0 {
		t.Fatalf("got request %v with a timeout of %d ms", &relayed, q.GetTimeoutMs())
	}

	p.respond(q, &pb.PutResponse{Header: &pb.ResponseHeader{ClusterId: 99, MemberId: 98, RaftTerm: 97, Revision: 5}})
	select {
	case result := <-done:
		t.Fatalf("the put returned before this member reached revision 5: %v, %v", result.resp, result.err)
	case <-time.After(50 * time.Millisecond):
	}

	f.backend.advance(5)
	result := <-done
	must(t, result.err)
	if h := result.resp.Header; h.ClusterId != 1 || h.MemberId != 7 || h.RaftTerm != 2 || h.Revision != 5 {
		t.Fatalf("header %v", h)
	}
	if f.backend.hasKey("k") {
		t.Fatal("the relayed put was also applied locally")
	}
}

// A request that may have been sent is never sent again. One that still waits is sent later.
func TestRelay_lostResponse(t *testing.T) {
	f := start(t, "http", nil)
	p := startReplicator(t, f)
	done := startPut(t, f.etcd(t, f.urls[0]))
	p.next(pb.KV_Put_FullMethodName)

	second := startReplicator(t, f)
	p.cancel()
	if err := <-done; !errors.Is(err, rpctypes.ErrTimeoutDueToConnectionLost) {
		t.Fatalf("error %v", err)
	}

	select {
	case q := <-second.requests:
		t.Fatalf("sent again: %v", q)
	case <-time.After(50 * time.Millisecond):
	}
}

func TestRelay_replicatorLeaves(t *testing.T) {
	f := start(t, "http", nil)
	p := startReplicator(t, f)
	c := f.etcd(t, f.urls[0])
	first := startPut(t, c)
	q := p.next(pb.KV_Put_FullMethodName)

	must(t, p.stream.Send(&conclavepb.RelayAnswer{Leaving: true}))
	next := startReplicator(t, f)
	response := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 1}}
	// Repeat the put until the member sends one to the new replicator.
	for switched := false; !switched; {
		second := startPut(t, c)
		select {
		case late := <-p.requests: // the member does not know yet that p is leaving
			p.respond(late, response)
		case q := <-next.requests:
			next.respond(q, response)
			switched = true
		}
		must(t, <-second)
	}

	p.respond(q, response)
	must(t, <-first)
	if q, more := <-p.requests; more {
		t.Fatalf("the leaving replicator got another request: %v", q)
	}
}

// A client of a member without a replicator is served by another member.
func TestRelay_absent(t *testing.T) {
	t.Parallel()
	alone := start(t, "http", nil)
	alone.backend.following.Store(&member.Following{})
	served := start(t, "http", nil)
	p := startReplicator(t, served)
	go func() {
		for q := range p.requests {
			p.respond(q, &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 1}})
		}
	}()

	c := alone.etcd(t, alone.urls[0])
	c.SetEndpoints(alone.urls[0].String(), served.urls[0].String())
	for range 4 {
		must(t, <-startPut(t, c))
	}
	if alone.backend.hasKey("k") {
		t.Fatal("a member that follows another cluster applied the put locally")
	}
}

// While the source cluster is fenced, requests wait. After the cutover, this cluster serves them.
func TestRelay_switch(t *testing.T) {
	t.Parallel()
	f := start(t, "http", nil)
	p := startReplicator(t, f)
	c := f.etcd(t, f.urls[0])

	done := startPut(t, c)
	read := make(chan error, 1)
	go func() {
		_, err := c.Get(t.Context(), "k")
		read <- err
	}()

	for refused := make(map[string]bool); len(refused) < 2; { // a put, and the request for the read's revision
		q := <-p.requests
		must(t, p.refuse(q, rpctypes.ErrGRPCCorrupt))
		refused[q.GetMethod()] = true
	}
	go func() { // the member retries periodically, in case the fence is removed
		for q := range p.requests {
			_ = p.refuse(q, rpctypes.ErrGRPCCorrupt) // the test may have ended
		}
	}()

	select {
	case err := <-done:
		t.Fatalf("the put returned before the cutover: %v", err)
	case err := <-read:
		t.Fatalf("the read returned before the cutover: %v", err)
	case <-time.After(50 * time.Millisecond):
	}

	f.backend.following.Store(nil)
	must(t, <-done)
	must(t, <-read)
	if !f.backend.hasKey("k") {
		t.Fatal("the put is lost")
	}
}

// Waiting reads share one request for the newest revision. It is sent after they have begun.
func TestRelay_batchesReads(t *testing.T) {
	f := start(t, "http", nil)
	p := startReplicator(t, f)
	c := f.etcd(t, f.urls[0])
	const many = 50
	done := make(chan error, many)
	read := func() {
		_, err := c.Get(t.Context(), "k")
		done <- err
	}

	go read()
	first := p.next(pb.KV_Range_FullMethodName)
	for range many - 1 {
		go read()
	}
	testkit.Until(t, "all reads", func() bool {
		return metricValue(t, f.opts.Registry, "grpc_server_started_total", "unary", "etcdserverpb.KV", "Range") == many
	})

	p.respond(first, &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1}})
	must(t, <-done)
	second := p.next(pb.KV_Range_FullMethodName)
	select {
	case <-done:
		t.Fatal("a read used a revision that was requested before the read started")
	case <-time.After(50 * time.Millisecond):
	}

	f.backend.advance(3)
	p.respond(second, &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 3}})
	revisionRequests := 2
	for completed := 1; completed < many; {
		select {
		case err := <-done:
			must(t, err)
			completed++
		case q := <-p.requests: // from reads that had started, but were not waiting yet
			revisionRequests++
			p.respond(q, &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 3}})
		}
	}
	if revisionRequests > many/2 {
		t.Errorf("%d reads sent %d revision requests", many, revisionRequests)
	}

	if _, err := c.Get(t.Context(), "k", clientv3.WithSerializable()); err != nil {
		t.Fatal(err)
	}
	if len(p.requests) != 0 {
		t.Error("a serializable read was relayed")
	}
}
