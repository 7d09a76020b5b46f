package api

import (
	"context"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// CreateJoinToken creates a single-use token with which a client obtains its first certificate.
func (c *certificates) CreateJoinToken(ctx context.Context, r *conclavepb.CreateJoinTokenRequest) (*conclavepb.CreateJoinTokenResponse, error) {
	r.By = c.callerName(ctx)
	r.BySerial = c.authn.callerSerial(ctx)
	return callIssuer(ctx, c, conclavepb.PKI_CreateJoinToken_FullMethodName, r, c.issuer.CreateJoinToken)
}

func (c *certificates) ListJoinTokens(ctx context.Context, r *conclavepb.ListJoinTokensRequest) (*conclavepb.ListJoinTokensResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_ListJoinTokens_FullMethodName, r, c.issuer.ListJoinTokens)
}

// RevokeJoinToken revokes a join token before it expires.
func (c *certificates) RevokeJoinToken(ctx context.Context, r *conclavepb.RevokeJoinTokenRequest) (*conclavepb.RevokeJoinTokenResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RevokeJoinToken_FullMethodName, r, c.issuer.RevokeJoinToken)
}

func (c *certificates) SetLoginRule(ctx context.Context, r *conclavepb.SetLoginRuleRequest) (*conclavepb.LoginRuleResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_SetLoginRule_FullMethodName, r, c.issuer.SetLoginRule)
}

func (c *certificates) RemoveLoginRule(ctx context.Context, r *conclavepb.RemoveLoginRuleRequest) (*conclavepb.LoginRuleResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RemoveLoginRule_FullMethodName, r, c.issuer.RemoveLoginRule)
}

func (c *certificates) ListLoginRules(ctx context.Context, r *conclavepb.ListLoginRulesRequest) (*conclavepb.ListLoginRulesResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_ListLoginRules_FullMethodName, r, c.issuer.ListLoginRules)
}

func (c *certificates) ExplainLogin(ctx context.Context, r *conclavepb.ExplainLoginRequest) (*conclavepb.LoginResult, error) {
	return callIssuer(ctx, c, conclavepb.PKI_ExplainLogin_FullMethodName, r, c.issuer.ExplainLogin)
}
