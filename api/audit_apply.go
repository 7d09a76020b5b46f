package api

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// stepRecorder records each step of one Apply like the equivalent request, with the digest of the file.
type stepRecorder struct {
	log    *audit.Log
	caller audit.Record
	digest string
}

// withStepRecords returns a context with which the backend's Apply records its steps.
func (a *auditor) withStepRecords(ctx context.Context, file []byte) context.Context {
	if a == nil || !a.log.Records(audit.Writes) {
		return ctx
	}

	// Identify the caller now, because the steps can enable authentication or delete the caller.
	s := &stepRecorder{log: a.log, digest: wanted.Digest(file)}
	s.caller.AuthOff = !a.authn.backend.AuthView().Enabled()
	a.identify(ctx, auth.FromContext(ctx), &s.caller)

	return member.WithStepInterceptor(ctx, func(steps []wanted.Step, apply func() ([]error, error)) ([]error, error) {
		return s.record(ctx, steps, apply)
	})
}

// record applies the steps only if the log admits all their records. It also records failed steps, because one
// that has timed out can still take effect.
func (s *stepRecorder) record(ctx context.Context, steps []wanted.Step, apply func() ([]error, error)) (stepErrs []error, err error) {
	records, err := s.admit(ctx, steps)
	if err == nil {
		stepErrs, err = apply()
	}

	for i, r := range records {
		outcome := err
		if outcome == nil {
			outcome = stepErrs[i]
		}
		s.finish(r, outcome)
	}
	return stepErrs, err
}

// admit returns the records that the log has admitted. The caller must finish them, even after an error.
func (s *stepRecorder) admit(ctx context.Context, steps []wanted.Step) (records []*audit.Record, err error) {
	start := time.Now()
	for _, step := range steps {
		method, request := equivalentCall(step.Request)
		r := s.caller
		r.Time = start
		r.Method = method
		r.Target = methods.Lookup(method).Target(request)
		r.Facts = append(r.Facts, audit.Fact{Name: "file_sha256", Value: s.digest})

		if err := s.log.Admit(ctx, &r); err != nil {
			return records, err
		}
		records = append(records, &r)
	}
	return records, nil
}

func (s *stepRecorder) finish(r *audit.Record, err error) {
	r.Decision = audit.Allowed
	if err != nil {
		r.Decision = audit.Failed
	}

	result := status.Convert(toGRPC(err))
	r.Code = result.Code().String()
	r.Error = result.Message()
	r.Latency = time.Since(r.Time)
	s.log.Add(r)
}

// equivalentCall returns the method and request by which a client would take a step.
func equivalentCall(step proto.Message) (method string, request proto.Message) {
	switch r := step.(type) {
	case *pb.AuthEnableRequest:
		return pb.Auth_AuthEnable_FullMethodName, r
	case *pb.AuthDisableRequest:
		return pb.Auth_AuthDisable_FullMethodName, r
	case *pb.AuthUserAddRequest:
		return pb.Auth_UserAdd_FullMethodName, r
	case *pb.AuthUserDeleteRequest:
		return pb.Auth_UserDelete_FullMethodName, r
	case *pb.AuthUserChangePasswordRequest:
		return pb.Auth_UserChangePassword_FullMethodName, r
	case *pb.AuthUserGrantRoleRequest:
		return pb.Auth_UserGrantRole_FullMethodName, r
	case *pb.AuthUserRevokeRoleRequest:
		return pb.Auth_UserRevokeRole_FullMethodName, r
	case *pb.AuthRoleAddRequest:
		return pb.Auth_RoleAdd_FullMethodName, r
	case *pb.AuthRoleDeleteRequest:
		return pb.Auth_RoleDelete_FullMethodName, r
	case *pb.AuthRoleGrantPermissionRequest:
		return pb.Auth_RoleGrantPermission_FullMethodName, r
	case *pb.AuthRoleRevokePermissionRequest:
		return pb.Auth_RoleRevokePermission_FullMethodName, r
	case *conclavepb.GrantRightRequest:
		return conclavepb.Access_GrantRight_FullMethodName, r
	case *conclavepb.RevokeRightRequest:
		return conclavepb.Access_RevokeRight_FullMethodName, r
	case *conclavepb.Limit:
		return conclavepb.Shares_SetLimit_FullMethodName, r
	case *conclavepb.RemoveLimitRequest:
		return conclavepb.Shares_RemoveLimit_FullMethodName, r
	case *conclavepb.LoginRuleChange:
		if r.GetSet() == nil {
			return conclavepb.PKI_RemoveLoginRule_FullMethodName, &conclavepb.RemoveLoginRuleRequest{Name: r.GetRemove()}
		}
		return conclavepb.PKI_SetLoginRule_FullMethodName, &conclavepb.SetLoginRuleRequest{Rule: r.GetSet()}
	}
	return conclavepb.Access_Apply_FullMethodName, step
}
