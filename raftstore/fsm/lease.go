package fsm

import (
	"cmp"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
)

// ErrDeposed: a leader's request about leases got into the log in a later term. It has no effect.
var ErrDeposed = errors.New("a leader of another term said so")

// applyLeases applies a lease grant, revocation, clock update or expiry. The last two come from the leader, and take
// effect only in the term in which it proposed them.
func (m *Machine) applyLeases(index uint64, req *request) Result {
	alarmErr := m.alarms.check(req.kind, nil)
	m.beginBatch()

	switch req.kind {
	case KindLeaseGrant:
		var r pb.LeaseGrantRequest
		m.decode(index, req.body, &r)
		if err := cmp.Or(m.authorize(req, &r), alarmErr); err != nil {
			return Result{Err: err}
		}
		if err := m.batch.Grant(r.ID, r.TTL); err != nil {
			return Result{Err: err}
		}
		return Result{Response: &pb.LeaseGrantResponse{Header: m.responseHeader(), ID: r.ID, TTL: r.TTL}}
	case KindLeaseRevoke:
		var r pb.LeaseRevokeRequest
		m.decode(index, req.body, &r)
		if err := cmp.Or(m.authorize(req, &r), alarmErr); err != nil {
			return Result{Err: err}
		}
		if err := m.batch.Revoke(r.ID); err != nil {
			return Result{Err: err}
		}
		return Result{Response: &pb.LeaseRevokeResponse{Header: m.responseHeader()}}
	case KindLeaseClock:
		var r conclavepb.LeaseClock
		m.decode(index, req.body, &r)
		if r.Term != m.at.term {
			return Result{Err: ErrDeposed}
		}
		m.batch.AdvanceLeases(r.Clock, r.Renewed)
	default: // KindLeaseExpire
		var r conclavepb.LeaseExpire
		m.decode(index, req.body, &r)
		switch {
		case alarmErr != nil:
			return Result{Err: alarmErr}
		case r.Term != m.at.term:
			return Result{Err: ErrDeposed}
		}

		// A client may have revoked a lease since the leader proposed its expiry.
		for _, id := range r.Ids {
			if err := m.batch.Revoke(id); err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
				m.fatal(index, err)
			}
		}
	}
	return Result{}
}

func (m *Machine) responseHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: m.batch.Rev()}
}
