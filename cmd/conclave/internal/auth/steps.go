package auth

import (
	"context"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A stepRunner sends the steps of a command as ordinary requests, so the server can be of any version, or etcd.
// It prints each step once it has succeeded.
type stepRunner struct {
	s      *session.Session
	cl     *clientv3.Client
	text   io.Writer // discards the text if the result is JSON
	asJSON bool
	taken  []string
	result session.Fields
}

// newStepRunner returns a runner whose JSON result begins with the fields of subject.
func newStepRunner(s *session.Session, cl *clientv3.Client, subject session.Fields) stepRunner {
	r := stepRunner{s: s, cl: cl, text: s.CLI.App.Writer, asJSON: session.WantsJSON(s.CLI), result: subject}
	if r.asJSON {
		r.text = io.Discard
	}
	return r
}

// changeOf returns the change that consists of steps.
func changeOf(steps []wanted.Step) preview.Change {
	change := preview.Change{Steps: []string{}}
	for _, step := range steps {
		change.Requests = append(change.Requests, step.Request)
		change.Steps = append(change.Steps, step.Text)
	}
	return change
}

// take sends a step, and prints it.
func (r *stepRunner) take(step wanted.Step) error {
	if err := sendStep(r.s, r.cl, step); err != nil {
		return interrupted(err)
	}

	r.taken = append(r.taken, step.Text)
	_, err := fmt.Fprintln(r.text, step.Text)
	return err
}

// sendStep sends a step, with a --command-timeout of its own.
func sendStep(s *session.Session, cl *clientv3.Client, step wanted.Step) error {
	ctx, cancel := s.Timeout()
	defer cancel()
	if err := sendRequest(ctx, cl, step.Request); err != nil {
		return fmt.Errorf("%s: %w", step.Text, client.StripStatus(clientv3.ContextError(ctx, err)))
	}
	return nil
}

func sendRequest(ctx context.Context, cl *clientv3.Client, request proto.Message) (err error) {
	conn := cl.ActiveConnection()
	users := pb.NewAuthClient(conn)
	switch request := request.(type) {
	case *pb.AuthRoleAddRequest:
		_, err = users.RoleAdd(ctx, request, client.WaitForReady)
	case *pb.AuthRoleGrantPermissionRequest:
		_, err = users.RoleGrantPermission(ctx, request, client.WaitForReady)
	case *conclavepb.GrantRightRequest:
		_, err = conclavepb.NewAccessClient(conn).GrantRight(ctx, request, client.WaitForReady)
	case *pb.AuthUserAddRequest:
		_, err = users.UserAdd(ctx, request, client.WaitForReady)
	case *pb.AuthUserGrantRoleRequest:
		_, err = users.UserGrantRole(ctx, request, client.WaitForReady)
	case *pb.AuthUserRevokeRoleRequest:
		_, err = users.UserRevokeRole(ctx, request, client.WaitForReady)
	case *pb.AuthRoleRevokePermissionRequest:
		_, err = users.RoleRevokePermission(ctx, request, client.WaitForReady)
	case *conclavepb.RevokeRightRequest:
		_, err = conclavepb.NewAccessClient(conn).RevokeRight(ctx, request, client.WaitForReady)
	case *pb.AuthUserDeleteRequest:
		_, err = users.UserDelete(ctx, request, client.WaitForReady)
	case *conclavepb.RevokeRequest:
		_, err = conclavepb.NewPKIClient(conn).Revoke(ctx, request, client.WaitForReady)
	case *conclavepb.RevokeJoinTokenRequest:
		_, err = conclavepb.NewPKIClient(conn).RevokeJoinToken(ctx, request, client.WaitForReady)
	case *pb.AuthRoleDeleteRequest:
		_, err = users.RoleDelete(ctx, request, client.WaitForReady)
	default:
		err = fmt.Errorf("unexpected request %s", proto.MessageName(request))
	}
	return err
}

// finish prints the result if that is JSON.
func (r *stepRunner) finish() error {
	if !r.asJSON {
		return nil
	}
	r.result["steps"] = append([]string{}, r.taken...)
	return session.PrintResult(r.s.CLI, "", r.result)
}

// interrupted is the error of a command that may have taken some of its steps.
func interrupted(err error) error {
	return problem.WithRemedies("interrupted", err, problem.Do("repeat the command to take the remaining steps"))
}
