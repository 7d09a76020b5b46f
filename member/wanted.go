package member

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// kindOf returns the kind of log entry for the request of a wanted.Step.
func kindOf(request proto.Message) fsm.Kind {
	switch request.(type) {
	case *pb.AuthEnableRequest:
		return fsm.KindAuthEnable
	case *pb.AuthDisableRequest:
		return fsm.KindAuthDisable
	case *pb.AuthUserAddRequest:
		return fsm.KindUserAdd
	case *pb.AuthUserDeleteRequest:
		return fsm.KindUserDelete
	case *pb.AuthUserChangePasswordRequest:
		return fsm.KindUserChangePassword
	case *pb.AuthUserGrantRoleRequest:
		return fsm.KindUserGrantRole
	case *pb.AuthUserRevokeRoleRequest:
		return fsm.KindUserRevokeRole
	case *pb.AuthRoleAddRequest:
		return fsm.KindRoleAdd
	case *pb.AuthRoleDeleteRequest:
		return fsm.KindRoleDelete
	case *pb.AuthRoleGrantPermissionRequest:
		return fsm.KindRoleGrantPermission
	case *pb.AuthRoleRevokePermissionRequest:
		return fsm.KindRoleRevokePermission
	case *conclavepb.GrantRightRequest:
		return fsm.KindRoleGrantRight
	case *conclavepb.RevokeRightRequest:
		return fsm.KindRoleRevokeRight
	case *conclavepb.Limit:
		return fsm.KindLimitSet
	case *conclavepb.RemoveLimitRequest:
		return fsm.KindLimitRemove
	case *conclavepb.LoginRuleChange:
		return fsm.KindLoginRule
	}
	panic(fmt.Sprintf("member: unexpected step type %T", request))
}

// plan hashes the passwords of a spec, and returns its steps. An unchanged password keeps its hash, so that
// the user's tokens stay valid. level is the feature level at which the steps will be applied.
func (m *Member) plan(ctx context.Context, spec *wanted.State, prune bool, level uint32) ([]wanted.Step, error) {
	view := m.View()
	hashed := *spec
	hashed.Users = slices.Clone(spec.Users)
	hashed.RootCanBeSetUp = view.RootCanBeSetUp()
	for i, u := range spec.Users {
		if u.Password == "" {
			continue
		}
		hash, err := m.hashUnlessSame(ctx, view.Auth.User(u.Name), u.Password)
		if err != nil {
			return nil, fmt.Errorf("user %q: %w", u.Name, err)
		}
		hashed.Users[i].Hash = string(hash)
	}

	steps, err := wanted.Plan(view.Auth, &hashed, prune)
	if err != nil {
		return nil, err
	}
	for _, step := range steps {
		if err := checkRightLevel(step.Request, level); err != nil {
			return nil, fmt.Errorf("%s: %w", step.Text, err)
		}
	}
	return wanted.WithLoginRules(steps, view.Ledger.LoginRules(), spec, prune, time.Now().Unix()), nil
}

func (m *Member) hashUnlessSame(ctx context.Context, u *auth.User, password string) ([]byte, error) {
	if u != nil && u.HasPassword() {
		if same, err := m.passwords.Check(ctx, u.PasswordHash(), password); same || err != nil {
			return u.PasswordHash(), err
		}
	}
	encoded, err := m.hashPassword(ctx, password)
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(encoded)
}

// Apply changes the users and roles to match a spec, and returns the steps that this took. With dryRun it
// only returns the steps. The caller is authorized once, at the beginning, so a step may revoke its
// permissions without stopping the rest. Errors: auth.ErrRightNeedsUpgrade, those of wanted.Plan, of
// auth.Authorize and of a proposal. After an error, the returned steps stay in effect.
func (m *Member) Apply(ctx context.Context, spec *wanted.State, prune, dryRun bool) (done []string, err error) {
	if err := m.Confirm(ctx, conclavepb.Access_Apply_FullMethodName, nil); err != nil {
		return nil, err
	}

	steps, err := m.plan(ctx, spec, prune, m.View().Level)
	if err != nil {
		return nil, err
	}
	for _, step := range steps {
		if err := m.checkLevel(kindOf(step.Request)); err != nil {
			return nil, fmt.Errorf("%s: %w", step.Text, err) // before any is taken
		}
	}

	if dryRun {
		for _, step := range steps {
			done = append(done, step.Text)
		}
		return done, nil
	}

	for len(steps) > 0 && err == nil {
		n := stepsInNextEntry(steps)
		var applied []string
		applied, err = m.applyAtomically(ctx, steps[:n])
		done = append(done, applied...)
		steps = steps[n:]
	}
	return done, err
}

// Bounds of the steps in one log entry. Writes wait while a member applies them.
const (
	maxStepsPerEntry     = 1000
	maxStepBytesPerEntry = 512 << 10
)

// stepsInNextEntry returns how many of the first steps fit into one log entry, at least one.
func stepsInNextEntry(steps []wanted.Step) (n int) {
	for size := 0; n < min(len(steps), maxStepsPerEntry) && size < maxStepBytesPerEntry; n++ {
		size += proto.Size(steps[n].Request)
	}
	return n
}

// applyAtomically makes steps take effect at the same moment. No order of single steps would be safe: a user who
// leaves a role that gains a permission would briefly have too much access, or too little. It returns the steps
// that succeeded, and the first error.
func (m *Member) applyAtomically(ctx context.Context, steps []wanted.Step) (applied []string, err error) {
	requests := make([]proposal.Request, len(steps))
	for i, step := range steps {
		requests[i] = proposal.Request{Kind: kindOf(step.Request), Message: step.Request}
	}

	stepErrs, err := interceptSteps(ctx, steps, func() ([]error, error) {
		ctx, cancel := m.withTimeout(ctx)
		defer cancel()
		return m.proposer.ProposeTogether(ctx, requests)
	})
	if err != nil {
		return nil, err
	}

	user := ""
	if id := auth.FromContext(ctx); id != nil {
		user = id.User
	}
	for i, step := range steps {
		if stepErrs[i] != nil {
			err = cmp.Or(err, fmt.Errorf("%s: %w", step.Text, stepErrs[i]))
			continue
		}
		m.cfg.Log.Info().Str("user", user).Str("step", step.Text).Msg("applied a change from the spec of users and roles")
		applied = append(applied, step.Text)
	}
	return applied, err
}

// A StepInterceptor surrounds the steps of one log entry. It calls take at most once, and returns its results:
// the error of each step, or one that concerns all. The steps can contain password hashes.
type StepInterceptor func(steps []wanted.Step, take func() ([]error, error)) (each []error, err error)

type stepInterceptorKey struct{}

// WithStepInterceptor returns a context with which Apply takes its steps through intercept.
func WithStepInterceptor(ctx context.Context, intercept StepInterceptor) context.Context {
	return context.WithValue(ctx, stepInterceptorKey{}, intercept)
}

func interceptSteps(ctx context.Context, steps []wanted.Step, take func() ([]error, error)) ([]error, error) {
	if intercept, ok := ctx.Value(stepInterceptorKey{}).(StepInterceptor); ok {
		return intercept(steps, take)
	}
	return take()
}
