package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// refusesAsLearner reports whether this member is a learner that does not serve a call. req is nil
// for a stream.
func (i *interceptor) refusesAsLearner(method string, req any) bool {
	switch {
	case i.learnersServe || !i.backend.IsLearner():
		return false
	case method == pb.Maintenance_Snapshot_FullMethodName || servedByLearners(req):
		return false
	}
	return !i.readReplica || !servedByReplicas(method, req)
}

// servedByLearners reports whether a learner serves a request: those about its state,
// and reads of its own data.
func servedByLearners(req any) bool {
	switch r := req.(type) {
	case *pb.StatusRequest, *conclavepb.RaftReportRequest, *conclavepb.WatchesReportRequest, *conclavepb.OverviewRequest, *conclavepb.UsageRequest:
		return true
	case *conclavepb.AdoptionStatusRequest: // a part of conclave status
		return true
	case *pb.RangeRequest:
		return r.GetSerializable()
	}
	return false
}

// servedByReplicas reports whether a read replica serves a call that other learners refuse
// (etcd#14994). Its reads are linearizable like a follower's, except that the leader does not count
// it toward the majority that confirms them.
//
// MemberList stays refused. The endpoint sync of etcd's client would replace a replica's endpoint
// with those of the voters.
func servedByReplicas(method string, req any) bool {
	switch method {
	case pb.KV_Range_FullMethodName, pb.KV_RangeStream_FullMethodName, pb.Watch_Watch_FullMethodName, conclavepb.Timeline_Lookup_FullMethodName:
		return true
	case pb.KV_Txn_FullMethodName:
		return isReadOnlyTxn(req)
	case pb.Auth_Authenticate_FullMethodName: // a client may have no other endpoint
		return true
	case grpc_health_v1.Health_Check_FullMethodName, grpc_health_v1.Health_Watch_FullMethodName:
		return true
	case pb.Maintenance_Alarm_FullMethodName: // endpoint health lists the alarms
		r, ok := req.(*pb.AlarmRequest)
		return ok && r.GetAction() == pb.AlarmRequest_GET
	case pb.Maintenance_Defragment_FullMethodName, pb.Maintenance_HashKV_FullMethodName: // only about its own database
		return true
	}
	return false
}
