package api

import (
	"context"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/api/trouble"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var errNotReady = status.Error(codes.Unavailable, "etcdserver: member is not ready; only reports are given (conclave debug raft)")

// debugService is conclave's own Debug service: reports of this member about itself.
type debugService struct {
	conclavepb.UnimplementedDebugServer
	backend StatusBackend
	header  func(revision int64) *pb.ResponseHeader
	relay   *relay.Relay
	ready   <-chan struct{} // nil: immediately
	watches *openWatches
	trouble *trouble.Recorder
}

// Raft reports this member's view of the raft cluster.
func (s *debugService) Raft(ctx context.Context, _ *conclavepb.RaftReportRequest) (*conclavepb.RaftReport, error) {
	r := s.backend.RaftReport()
	if r.Ready = wait.IsClosed(s.ready); !r.Ready {
		r.Troubles = append(r.Troubles, "this member is not ready: it does not accept clients yet")
	}
	if r.Integrity != nil {
		r.Integrity.LostKeys = s.backend.LostKeys(ctx)
	}
	s.relay.Report(ctx, r)

	r.ClientTrouble = s.trouble.Recent()
	conclavepb.HideClients(r.ClientTrouble)
	return r, nil
}

func (s *debugService) Watches(_ context.Context, r *conclavepb.WatchesReportRequest) (*conclavepb.WatchesReport, error) {
	report := s.watches.report(r.GetAll(), time.Now())
	report.MemberId = strconv.FormatUint(s.header(0).GetMemberId(), 16)
	return report, nil
}
