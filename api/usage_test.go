package api

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/shares"
)

func TestUse_touches(t *testing.T) {
	get := func(key, end string) *pb.RangeRequest {
		return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	}
	txn := func(key string) *pb.TxnRequest {
		inner := &pb.TxnRequest{Failure: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte(key)})}}
		return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}}
	}

	for i, c := range []struct {
		req    any
		prefix string
		want   bool
	}{
		{get("/a/b", ""), "/a/", true}, {get("/a", ""), "/a/", false}, {get("/a", "/b"), "/a/", true}, {get("/a", "/a/"), "/a/", false},
		{get("/a", "\x00"), "/z/", true}, {get("/zz", "\x00"), "/z/", false}, {get("\x00", "\x00"), "/a/", true}, {get("/b", "/c"), "/a/", false},
		{get("x", ""), "", true}, {&pb.PutRequest{Key: []byte("/a/b")}, "/a/", true}, {&pb.PutRequest{Key: []byte("/b/")}, "/a/", false},
		{&pb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte("0")}, "/a/", true},
		{txn("/a/b"), "/a/", true}, {txn("/b/b"), "/a/", false},
		{&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("/a/b")}}}, "/a/", true},
		{&pb.LeaseGrantRequest{TTL: 1}, "", false},
	} {
		u, counted := describeUsage(c.req)
		if !counted || u.touches([]byte(c.prefix)) != c.want {
			t.Errorf("case %d, %v: touches %q is %v", i, c.req, c.prefix, !c.want)
		}
	}

	for _, req := range []any{&pb.LeaseRevokeRequest{}, &pb.StatusRequest{}, &pb.AuthEnableRequest{}, &pb.CompactionRequest{}} {
		if _, counted := describeUsage(req); counted {
			t.Errorf("%T is subject to limits", req)
		}
	}
}

// fixedViewBackend is a backend that always returns the same View.
type fixedViewBackend struct {
	*fakeBackend
	view *auth.View
}

func (b fixedViewBackend) AuthView() *auth.View { return b.view }

// Counting a request allocates nothing, so fair queuing is cheap while no request waits.
func TestMeter_withoutAllocation(t *testing.T) {
	m := &meter{authn: authenticator{backend: fixedViewBackend{view: &auth.View{}}}}
	req := any(&pb.PutRequest{Key: []byte("/a/b/c"), Value: []byte("v")})
	resp := any(&pb.PutResponse{})
	handler := func(context.Context, any) (any, error) { return resp, nil }
	ctx := t.Context()
	if n := testing.AllocsPerRun(100, func() { _, _ = m.serve(ctx, req, time.Now(), handler) }); n > 0 {
		t.Errorf("metering a put takes %v allocations, want 0", n)
	}
	ranged := &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Key: []byte("ab"), Value: []byte("c")}}}
	if n := payloadSize(ranged, nil); n != 3 {
		t.Errorf("the payload has %d bytes, want 3", n)
	}
}

// The number of series is bounded, whatever names clients have, and the counters for "others" never decrease.
func TestUseMetrics_bounded(t *testing.T) {
	m := &usageMetrics{meter: &meter{authn: authenticator{backend: fixedViewBackend{view: &auth.View{}}}}}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(m)

	last := map[string]float64{}
	for round := range 20 {
		for n := range 300 {
			name := strings.Repeat("long", 100) + fmt.Sprint(n)
			if n%2 == 0 {
				name = fmt.Sprintf("\xff%d", (n+round)%300)
			}
			m.meter.usage.Add(time.Now(), shares.Caller{Name: name}, nil, shares.Counts{Reads: uint64(n), Took: time.Second})
		}

		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			if len(f.GetMetric()) > 3*(labeledCallers+1) {
				t.Fatalf("%s has %d series", f.GetName(), len(f.GetMetric()))
			}
			for _, s := range f.GetMetric() {
				key := fmt.Sprint(f.GetName(), s.GetLabel())
				if value := s.GetCounter().GetValue(); value < last[key] && strings.Contains(key, "others") {
					t.Errorf("%s fell from %v to %v", key, last[key], value)
				}
				last[key] = s.GetCounter().GetValue()
			}
		}
	}
}

// A request is counted once, even if its caller is later evicted from the table.
func TestUseMetrics_othersCountOnce(t *testing.T) {
	m := &usageMetrics{meter: &meter{authn: authenticator{backend: fixedViewBackend{view: &auth.View{}}}}}
	now := time.Now()
	add := func(name string) {
		now = now.Add(time.Millisecond)
		m.meter.usage.Add(now, shares.Caller{Name: name}, nil, shares.Counts{Reads: 1})
	}

	// The frequent callers fill the labeled series. Callers with a single request are counted under "others".
	const once = 1000
	for n := range once {
		for frequent := range labeledCallers {
			add(fmt.Sprint("often", frequent))
		}
		add(fmt.Sprint("once", n))
		if n%100 == 99 {
			m.callers()
		}
	}

	if got := m.callers()["others"]; got.Reads != once {
		t.Errorf("the series for other callers has %d reads, want %d", got.Reads, once)
	}
}

// conclave top queries all members, including learners, which serve reads.
func TestUsage_ofALearner(t *testing.T) {
	if !methods.Lookup(conclavepb.Shares_Usage_FullMethodName).ServedIn(methods.Learner, &conclavepb.UsageRequest{}) {
		t.Error("learners do not serve usage requests")
	}
}

// A range stream counts as a read, and a watch is attributed to the user of its token.
func TestStreamUse(t *testing.T) {
	b := newAuthStoreBackend(t)
	must(t, b.users.RoleAdd(&pb.AuthRoleAddRequest{Name: auth.Root}))
	must(t, b.users.UserAdd(&pb.AuthUserAddRequest{Name: auth.Root}))
	must(t, b.users.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}))
	must(t, b.users.Enable(nil))
	b.users.Freeze()
	m := newMeter(authenticator{backend: b}, Options{Registry: prometheus.NewRegistry(), Log: zerolog.Nop()})
	kvs := []*mvccpb.KeyValue{{Key: []byte("ab"), Value: []byte("c")}}

	s := &streamUsage{meter: m, caller: shares.Caller{Name: "reader"}}
	must(t, s.received(t.Context(), &pb.RangeRequest{Key: []byte("ab")}))
	s.sending(t.Context(), &pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: kvs}})

	withToken := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpctypes.TokenFieldNameGRPC, "token of root"))
	w := &streamUsage{meter: m, caller: shares.At(netip.IPv6Loopback())}
	w.sending(withToken, &pb.WatchResponse{Created: true})
	w.sending(withToken, &pb.WatchResponse{Events: []*mvccpb.Event{{Kv: kvs[0]}}})

	callers, _ := m.usage.Top()
	if len(callers) != 2 || callers[0].Of.Name != "reader" || callers[0].Reads != 1 || callers[0].BytesIn != 2 || callers[0].BytesOut != 3 || callers[0].Took <= 0 {
		t.Errorf("a stream with one read is counted as %+v", callers)
	}
	if last := callers[len(callers)-1]; last.Of.Name != auth.Root || last.BytesOut != 3 || last.Took != 0 {
		t.Errorf("a watch of root is counted as %+v", last)
	}
}
