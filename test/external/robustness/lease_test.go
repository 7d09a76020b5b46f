//go:build linux

package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// keptTTL is the TTL of the lease that is renewed throughout a round.
const keptTTL = 5 * time.Second

// startLeases starts the probes, one holder that keeps its lease, and holders that abandon theirs
// after a few renewals. No more of those start once the cluster has recovered.
func (s *clientGroup) startLeases(t *testing.T) {
	t.Helper()
	var kept *leaseRecord
	if err := poll(s.ctx, 20*time.Millisecond, func(context.Context) (err error) {
		kept, err = s.grantLease(keptTTL)
		return err
	}); err != nil {
		t.Fatalf("grant a lease: %v", err)
	}
	s.record(func(*coordinationHistory) { kept.Kept = true })
	s.every(keptTTL/10, func() { s.retryOnMembers(nil, func(conn *grpc.ClientConn) error { return s.renewLease(conn, kept) }) })

	for _, conn := range s.root {
		s.every(time.Duration(len(s.root))*25*time.Millisecond, func() { s.probeLeases(conn) })
	}

	s.clients.Go(func() {
		for s.ctx.Err() == nil && sleep(s.healed, 100*time.Millisecond) {
			s.clients.Go(s.abandonLease)
		}
	})
}

// abandonLease grants a short lease, renews it up to three times, and lets it expire.
func (s *clientGroup) abandonLease() {
	l, err := s.grantLease(time.Duration(1+rand.IntN(3)) * time.Second)
	for n := rand.IntN(4); n > 0 && err == nil && sleep(s.healed, rand.N(l.TTL)); n-- {
		err = s.renewLease(s.anyMember(), l)
	}
}

// grantLease grants a lease and attaches a key to it.
func (s *clientGroup) grantLease(ttl time.Duration) (*leaseRecord, error) {
	lease, timing, err := timed(s, pb.NewLeaseClient(s.anyMember()).LeaseGrant, &pb.LeaseGrantRequest{TTL: int64(ttl / time.Second)})
	if err != nil {
		return nil, err
	}

	l := &leaseRecord{ID: lease.ID, TTL: ttl, Promises: []leaseAck{{timing, time.Duration(lease.TTL) * time.Second}}}
	_, timing, err = timed(s, pb.NewKVClient(s.anyMember()).Put, &pb.PutRequest{Key: fmt.Appendf(nil, "held/%x", l.ID), Lease: l.ID})
	if err == nil {
		l.Attached = timing.Return
	} else if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
		l.NotFound = timing.Return
	}

	s.record(func(h *coordinationHistory) { h.Leases.Leases = append(h.Leases.Leases, l) })
	return l, err
}

func (s *clientGroup) renewLease(conn *grpc.ClientConn, l *leaseRecord) error {
	// A renewal without a response may still take effect, so the lease is marked as unknown until the response arrives.
	var wasUnknown bool
	s.record(func(*coordinationHistory) { wasUnknown, l.Unknown = l.Unknown, true })

	resp, timing, err := timed(s, func(ctx context.Context, id int64, _ ...grpc.CallOption) (*pb.LeaseKeepAliveResponse, error) {
		stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			return nil, err
		}
		return stream.Recv()
	}, l.ID)
	if err != nil {
		return err
	}

	s.record(func(*coordinationHistory) {
		l.Unknown = wasUnknown
		if resp.TTL > 0 {
			l.Promises = append(l.Promises, leaseAck{timing, time.Duration(resp.TTL) * time.Second})
		} else if l.NotFound == 0 {
			l.NotFound = timing.Return
		}
	})
	return nil
}

func (s *clientGroup) probeLeases(conn *grpc.ClientConn) {
	resp, timing, err := timed(s, pb.NewKVClient(conn).Txn, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("held/"), RangeEnd: []byte("held0")}}},
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("probe")}}},
	}})
	if err != nil {
		return
	}

	p := leaseProbe{span: timing, Term: resp.Header.RaftTerm}
	for _, kv := range resp.Responses[0].GetResponseRange().GetKvs() {
		p.Alive = append(p.Alive, kv.Lease)
	}
	s.record(func(h *coordinationHistory) { h.Leases.Probes = append(h.Leases.Probes, p) })
}
