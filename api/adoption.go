package api

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/adoption"
)

// adoptionService is conclave's own Adoption service.
type adoptionService struct {
	conclavepb.AdoptionServer
	confirm func(ctx context.Context, method string, request any) error
}

// Adopt needs no TLS: the request proves the cluster secret without revealing it, and the response has no credential.
func (s adoptionService) Adopt(ctx context.Context, r *conclavepb.AdoptRequest) (*conclavepb.AdoptionStatus, error) {
	if err := s.confirm(ctx, conclavepb.Adoption_Adopt_FullMethodName, r); err != nil {
		return nil, err
	}
	resp, err := s.AdoptionServer.Adopt(ctx, r)
	switch {
	case adoption.IsRefusal(err):
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	case err != nil:
		return nil, status.Error(codes.Aborted, err.Error())
	}
	return resp, nil
}
