package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/auditsearch"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// auditService is conclave's own Audit service.
type auditService struct {
	conclavepb.UnsafeAuditServer
	AuditBackend
	log *audit.Log // nil: no audit log

	search func(context.Context, *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) // may be nil
}

// defaultRecords is how many records a request gets if it names no number.
const defaultRecords = 100

// Records returns the newest records of this member's audit log.
func (s *auditService) Records(ctx context.Context, r *conclavepb.AuditRecordsRequest) (*conclavepb.AuditRecordsResponse, error) {
	q := audit.Query{
		User: r.GetUser(), Method: r.GetMethod(), Decision: audit.Decision(r.GetDecision()), Key: r.GetKey(), End: r.GetRangeEnd(),
		Before: r.GetBefore(), Limit: int(min(r.GetLimit(), audit.MaxFound)),
	}
	q.Limit = cmp.Or(q.Limit, defaultRecords)
	if r.GetSince() > 0 {
		q.Since = time.Unix(r.GetSince(), 0)
	}
	if r.GetUntil() > 0 {
		q.Until = time.Unix(r.GetUntil(), 0)
	}

	found, err := s.log.Find(ctx, q)
	if err != nil {
		return nil, err
	}
	return &conclavepb.AuditRecordsResponse{Records: found.Lines, Next: found.Next}, nil
}

// Search returns one page of the records of all members.
func (s *auditService) Search(ctx context.Context, r *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) {
	if s.search == nil {
		return nil, status.Error(codes.Unimplemented, "this server cannot search audit logs")
	}

	resp, err := s.search(ctx, r)
	if errors.Is(err, auditsearch.ErrInvalid) {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return resp, err
}
