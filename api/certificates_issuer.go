package api

import (
	"context"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Issuer does the work of the PKI service, after this package has authorized the caller.
type Issuer interface {
	// Issue signs a certificate within the quotas of the caller, and records the caller with it.
	Issue(context.Context, ledger.Caller, *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error)
	// RemainingAccess describes how members still serve the clients from before an adoption. open reports
	// whether any member admits clients without a certificate.
	RemainingAccess() (warnings []string, open bool)

	// The other methods are those of conclavepb.PKIServer.
	Revoke(context.Context, *conclavepb.RevokeRequest) (*conclavepb.RevokeResponse, error)
	List(context.Context, *conclavepb.ListRequest) (*conclavepb.ListResponse, error)
	RevocationList(context.Context, *conclavepb.RevocationListRequest) (*conclavepb.RevocationListResponse, error)
	CreateJoinToken(context.Context, *conclavepb.CreateJoinTokenRequest) (*conclavepb.CreateJoinTokenResponse, error)
	ListJoinTokens(context.Context, *conclavepb.ListJoinTokensRequest) (*conclavepb.ListJoinTokensResponse, error)
	RevokeJoinToken(context.Context, *conclavepb.RevokeJoinTokenRequest) (*conclavepb.RevokeJoinTokenResponse, error)
	SetLoginRule(context.Context, *conclavepb.SetLoginRuleRequest) (*conclavepb.LoginRuleResponse, error)
	RemoveLoginRule(context.Context, *conclavepb.RemoveLoginRuleRequest) (*conclavepb.LoginRuleResponse, error)
	ListLoginRules(context.Context, *conclavepb.ListLoginRulesRequest) (*conclavepb.ListLoginRulesResponse, error)
	ExplainLogin(context.Context, *conclavepb.ExplainLoginRequest) (*conclavepb.LoginResult, error)
	Verify(context.Context, *conclavepb.VerifyRequest) (*conclavepb.VerifyResponse, error)
	Trust(context.Context, *conclavepb.TrustRequest) (*conclavepb.TrustResponse, error)
	RotateCA(context.Context, *conclavepb.RotateCARequest) (*conclavepb.TrustResponse, error)
	RetireCA(context.Context, *conclavepb.RetireCARequest) (*conclavepb.RetireCAResponse, error)
	RotateSecret(context.Context, *conclavepb.RotateSecretRequest) (*conclavepb.RotateSecretResponse, error)
	ForgetSecret(context.Context, *conclavepb.ForgetSecretRequest) (*conclavepb.TrustResponse, error)
	SetRecoveryKey(context.Context, *conclavepb.SetRecoveryKeyRequest) (*conclavepb.TrustResponse, error)
	Evict(context.Context, *conclavepb.EvictRequest) (*conclavepb.EvictResponse, error)
}
