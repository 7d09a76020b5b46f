package api

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// followService is conclave's own Follow service.
type followService struct {
	conclavepb.UnimplementedFollowServer
	backend FollowBackend
}

// Status returns which cluster this one follows.
func (s *followService) Status(ctx context.Context, r *conclavepb.FollowStatusRequest) (*conclavepb.FollowStatusResponse, error) {
	return s.backend.FollowStatus(ctx, r)
}

// Step commits one step of following.
func (s *followService) Step(ctx context.Context, r *conclavepb.FollowStep) (*conclavepb.FollowStatusResponse, error) {
	return s.backend.FollowStep(ctx, r)
}

// Keys sends the existing keys while a copy is running.
func (s *followService) Keys(_ *conclavepb.FollowKeysRequest, stream conclavepb.Follow_KeysServer) error {
	return s.backend.FollowKeys(stream.Context(), stream.Send)
}

// relayService is conclave's own Relay service. It authorizes replicators, and records their streams.
type relayService struct {
	conclavepb.UnimplementedRelayServer
	relay *relay.Relay
	authn authenticator
	audit *auditor // nil: nothing is recorded
}

// Serve passes clients' requests to a replicator.
func (s *relayService) Serve(stream conclavepb.Relay_ServeServer) (err error) {
	ctx := stream.Context()
	served := false
	record := s.audit.startRecord(methods.Lookup(conclavepb.Relay_Serve_FullMethodName), nil, time.Now())
	defer func() { record.finishStream(ctx, nil, served, err, toGRPC(err)) }()

	if ctx, err = s.authn.authenticateLongLived(ctx); err != nil {
		return err
	}
	authorize := func() error { return s.authn.authorize(ctx, conclavepb.Relay_Serve_FullMethodName, nil) }
	if err := authorize(); err != nil {
		return err
	}
	if err := record.ensureRecordable(ctx); err != nil {
		return err
	}

	served, err = s.relay.Serve(ctx, stream, authorize)
	return err
}

// ReportFollowing adds to a member's report which cluster it follows, and whether it can serve
// clients meanwhile. It returns within a second.
func (s *Server) ReportFollowing(r *conclavepb.RaftReport) { s.relay.Report(s.ctx, r) }
