package api

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// timelineService is conclave's own Timeline service.
type timelineService struct {
	conclavepb.UnimplementedTimelineServer
	backend TimelineBackend
}

// Lookup maps a time to a revision, and revisions to times.
func (s *timelineService) Lookup(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
	if len(r.GetRevisions()) > timeline.MaxRevisions {
		return nil, status.Errorf(codes.InvalidArgument, "conclave: a lookup takes at most %d revisions", timeline.MaxRevisions)
	}
	return s.backend.LookupTimes(ctx, r)
}
