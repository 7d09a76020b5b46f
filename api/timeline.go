package api

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/member"
)

// timelineBackend is the optional part of a Backend that serves the Timeline service.
type timelineBackend interface {
	// LookupTimes maps a time to a revision, and revisions to times; linearizable.
	LookupTimes(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error)
}

var _ timelineBackend = (*member.Member)(nil)

// timelineService is conclave's own Timeline service.
type timelineService struct {
	conclavepb.UnimplementedTimelineServer
	backend Backend
}

// Lookup maps a time to a revision, and revisions to times.
func (s *timelineService) Lookup(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
	b, ok := s.backend.(timelineBackend)
	switch {
	case !ok:
		return s.UnimplementedTimelineServer.Lookup(ctx, r)
	case len(r.GetRevisions()) > timeline.MaxRevisions:
		return nil, status.Errorf(codes.InvalidArgument, "conclave: a lookup takes at most %d revisions", timeline.MaxRevisions)
	}
	return b.LookupTimes(ctx, r)
}
