package api

import (
	"context"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// CreateJoinToken creates a single-use token with which a client obtains its first certificate.
func (c *certificates) CreateJoinToken(ctx context.Context, r *conclavepb.CreateJoinTokenRequest) (*conclavepb.CreateJoinTokenResponse, error) {
	r.By, r.BySerial = c.callerName(ctx), callerSerial(ctx)
	return callIssuer(ctx, c, conclavepb.PKI_CreateJoinToken_FullMethodName, r, c.issuer.CreateJoinToken)
}

func (c *certificates) ListJoinTokens(ctx context.Context, r *conclavepb.ListJoinTokensRequest) (*conclavepb.ListJoinTokensResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_ListJoinTokens_FullMethodName, r, c.issuer.ListJoinTokens)
}

// RevokeJoinToken revokes a join token before it expires.
func (c *certificates) RevokeJoinToken(ctx context.Context, r *conclavepb.RevokeJoinTokenRequest) (*conclavepb.RevokeJoinTokenResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RevokeJoinToken_FullMethodName, r, c.issuer.RevokeJoinToken)
}
