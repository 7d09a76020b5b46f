package api

import (
	"context"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Explain returns the roles that allow a user to read or write keys, in the newest committed state.
func (s *accessService) Explain(ctx context.Context, r *conclavepb.AccessExplainRequest) (*conclavepb.AccessExplainResponse, error) {
	if err := s.authn.backend.Confirm(ctx, conclavepb.Access_Explain_FullMethodName, r); err != nil {
		return nil, err
	}
	return effect.Explain(s.authn.backend.AuthView(), r), nil
}
