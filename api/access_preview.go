package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Preview returns the effect that changes would have on the newest committed state.
func (s *accessService) Preview(ctx context.Context, r *conclavepb.AccessPreviewRequest) (*conclavepb.AccessPreviewResponse, error) {
	if err := s.authn.backend.Confirm(ctx, conclavepb.Access_Preview_FullMethodName, r); err != nil {
		return nil, err
	}

	enables := func(c *conclavepb.AccessChange) bool { return c.GetAuthEnable() != nil }
	if slices.ContainsFunc(r.GetChanges(), enables) {
		if err := s.relay.CheckEnableAuth(ctx); err != nil {
			return nil, err
		}
	}

	self, err := s.Check(ctx, nil)
	if err != nil {
		return nil, err
	}
	caller := effect.Caller{
		User:       cmp.Or(r.GetLoginUser(), self.GetUser()),
		Password:   r.GetLoginUser() != "" || self.GetToken(),
		NeedsLogin: s.authn.needsLogin(ctx),
	}
	if serial := s.authn.callerSerial(ctx); serial != nil {
		caller.Serial = certificate.SerialText(serial)
	}

	current := &effect.State{Auth: s.authn.backend.AuthView(), RootCanBeSetUp: s.backend.RootCanBeSetUp(), Now: time.Now().Unix()}
	current.NoInventory = s.readInventory(ctx, current)
	if s.certificates.available() {
		current.OldAccess, _ = s.certificates.issuer.RemainingAccess()
	}

	findings, err := effect.Preview(current, caller, r.GetChanges())
	// An error without a gRPC code of its own is reported as an invalid change.
	if status.Code(toGRPC(err)) == codes.Unknown {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return &conclavepb.AccessPreviewResponse{Findings: findings}, err
}

// readInventory goes through the certificate service, so that a preview reveals nothing that the caller cannot list.
func (s *accessService) readInventory(ctx context.Context, into *effect.State) error {
	if !s.certificates.available() {
		return effect.ErrNoCA
	}
	list, listErr := s.certificates.List(ctx, &conclavepb.ListRequest{})
	tokens, tokensErr := s.certificates.ListJoinTokens(ctx, &conclavepb.ListJoinTokensRequest{})
	if err := cmp.Or(listErr, tokensErr); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	into.SetInventory(list, tokens)
	return nil
}
