package api

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// accessService is conclave's own Access service: users, roles, and how this member sees its callers.
type accessService struct {
	conclavepb.UnimplementedAccessServer
	backend      AccessBackend
	authn        authenticator
	audit        *auditor // nil: nothing is recorded
	watches      *openWatches
	relay        *relay.Relay
	certificates *certificates // nil without the built-in CA
}

// Check returns the user that the caller authenticates as, and that user's rights.
func (s *accessService) Check(ctx context.Context, _ *conclavepb.AccessCheckRequest) (*conclavepb.AccessCheckResponse, error) {
	authCtx, err := s.authn.authenticateLongLived(ctx)
	if err != nil { // an invalid token; the call was accepted because Check is open to all
		return nil, err
	}
	id := auth.FromContext(authCtx)
	if id == nil {
		return &conclavepb.AccessCheckResponse{}, nil
	}

	resp := &conclavepb.AccessCheckResponse{User: id.User, Token: hasToken(ctx)}
	if user := s.authn.backend.AuthView().User(id.User); user != nil {
		resp.Exists = true
		resp.Root = slices.Contains(user.Roles(), auth.Root)
		resp.Rights = user.Rights()
	}
	return resp, nil
}

// Watches returns how many watches would end if authentication were enabled.
func (s *accessService) Watches(context.Context, *conclavepb.AccessWatchesRequest) (*conclavepb.AccessWatchesResponse, error) {
	resp := &conclavepb.AccessWatchesResponse{}
	resp.Anonymous, resp.Denied = s.watches.wouldCancel(s.authn.backend.AuthView().Enforced())
	return resp, nil
}

// Apply changes users and roles to match a file.
func (s *accessService) Apply(ctx context.Context, r *conclavepb.AccessApplyRequest) (*conclavepb.AccessApplyResponse, error) {
	spec, err := wanted.Parse(r.GetFile())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	spec.Exact = r.GetExact()

	if !s.authn.certificatesNameUsers() && spec.NeedsCertificates() {
		return nil, wanted.ErrRootCertificate
	}
	if !s.certificates.available() && len(spec.LoginRules) > 0 {
		return nil, status.Error(codes.FailedPrecondition, "login-rules require the built-in CA (--cluster-secret-file), which this member does not use")
	}

	prunesRules := spec.HasLoginRules && r.GetPrune()
	changesRules := len(spec.LoginRules) > 0 || prunesRules
	if changesRules && s.certificates.available() {
		if err := s.certificates.refuseAnonymous(ctx, conclavepb.Access_Apply_FullMethodName); err != nil {
			return nil, err
		}
	}

	for i, u := range spec.Users {
		if u.PasswordFile == "" {
			continue
		}
		spec.Users[i].Password = r.GetPasswords()[u.Name]
		if strings.Trim(spec.Users[i].Password, "\x00") == "" { // bcrypt hashes NUL bytes like the empty password
			return nil, status.Errorf(codes.InvalidArgument, "the request has no password for user %q, who has a password-file", u.Name)
		}
	}

	ctx = s.audit.withStepRecords(ctx, r.GetFile())
	steps, err := s.backend.Apply(ctx, spec, r.GetPrune(), r.GetDryRun())
	if errors.Is(err, wanted.ErrInvalid) {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if errors.Is(err, wanted.ErrNoPasswordToKeep) {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if err != nil && len(steps) > 0 {
		st := status.Convert(toGRPC(err))
		return nil, status.Errorf(st.Code(), "%s; %d other steps were taken: apply the file again for the rest", st.Message(), len(steps))
	}
	return &conclavepb.AccessApplyResponse{Steps: steps}, err
}

func (s *accessService) GrantRight(ctx context.Context, r *conclavepb.GrantRightRequest) (*conclavepb.GrantRightResponse, error) {
	return s.backend.RoleGrantRight(ctx, r)
}

func (s *accessService) RevokeRight(ctx context.Context, r *conclavepb.RevokeRightRequest) (*conclavepb.RevokeRightResponse, error) {
	return s.backend.RoleRevokeRight(ctx, r)
}

// List returns all users and roles from the newest committed state.
func (s *accessService) List(ctx context.Context, r *conclavepb.AccessListRequest) (*conclavepb.AccessListResponse, error) {
	if err := s.authn.backend.Confirm(ctx, conclavepb.Access_List_FullMethodName, r); err != nil {
		return nil, err
	}
	return effect.List(s.authn.backend.AuthView()), nil
}

// EmptyPasswords returns the users whose password is empty.
func (s *accessService) EmptyPasswords(ctx context.Context, _ *conclavepb.EmptyPasswordsRequest) (*conclavepb.EmptyPasswordsResponse, error) {
	return s.backend.EmptyPasswords(ctx)
}
