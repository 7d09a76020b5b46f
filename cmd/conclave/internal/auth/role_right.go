package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var errNoRights = errors.New("this server does not support rights: it is not conclave")

func runRoleGrantRight(c *cli.Context) error {
	role, right := roleAndRight(c)
	r := &conclavepb.GrantRightRequest{Role: role, Right: right}
	return changeRight(c, r, "Role %s has the right %s\n", func(ctx context.Context, access conclavepb.AccessClient) (any, error) {
		return access.GrantRight(ctx, r, client.WaitForReady)
	})
}

func runRoleRevokeRight(c *cli.Context) error {
	role, right := roleAndRight(c)
	r := &conclavepb.RevokeRightRequest{Role: role, Right: right}
	return changeRight(c, r, "Role %s no longer has the right %s\n", func(ctx context.Context, access conclavepb.AccessClient) (any, error) {
		return access.RevokeRight(ctx, r, client.WaitForReady)
	})
}

func roleAndRight(c *cli.Context) (role, right string) {
	return c.Args().First(), strings.Join(c.Args().Tail(), " ")
}

func changeRight(c *cli.Context, request proto.Message, successFormat string, send func(context.Context, conclavepb.AccessClient) (any, error)) error {
	if c.NArg() < 2 {
		return exit.Failf(exit.BadArgs, "role %s command requires role name and right as its arguments; the rights are %s, issue client and issue server", c.Command.Name, strings.Join(auth.Rights, ", "))
	}
	role, right := roleAndRight(c)
	if auth.CheckRight(right) != nil && auth.CheckRight(role) == nil {
		return exit.Failf(exit.BadArgs, "%q is not a right: the role comes first, as in: role %s ROLE %s", right, c.Command.Name, role)
	}
	if err := checkRight(right); err != nil {
		return exit.With(exit.BadArgs, err)
	}

	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		return preview.Of(request).Run(s, cl, func(ctx context.Context) error {
			_, err := send(ctx, conclavepb.NewAccessClient(cl.ActiveConnection()))
			switch {
			case status.Code(err) == codes.Unimplemented:
				return errNoRights
			case err != nil:
				return client.StripStatus(err)
			}

			return s.Print.Report(printing.Report{
				Text:  func(w io.Writer) error { _, err := term.Fprintf(w, successFormat, role, right); return err },
				Value: session.Fields{"role": role, "right": right},
			})
		})
	})
}

// checkRight refuses an unknown right, and lists the valid ones.
func checkRight(right string) error {
	if auth.CheckRight(right) == nil {
		return nil
	}
	return fmt.Errorf("%q: there is no such right; a role can have %s, issue client NAMES max NUMBER, or issue server HOSTS max NUMBER",
		right, strings.Join(auth.Rights, ", "))
}

// rightsOf returns the rights that a role has besides its permissions.
func rightsOf(role *clientv3.AuthRoleGetResponse) []string {
	if role == nil {
		return nil
	}
	rights, _ := conclavepb.RightsOf((*pb.AuthRoleGetResponse)(role)) // a field that cannot be read is not conclave's
	return rights
}

// rightActions describes what each right allows.
var rightActions = map[string]string{
	auth.Audit:   "review access and search the audit log",
	auth.Backup:  "save snapshots",
	auth.Operate: "diagnose and maintain the members",
	auth.Renew:   "renew its certificate",
}

// explainRight says what gives a user a right, or that nothing does.
func (r userRoles) explainRight(user, right string) (text string, allowed bool) {
	for _, role := range r.names() {
		if role == auth.Root {
			return term.Escapef("allowed: user %s may %s\n\tby role %s\n", user, rightActions[right], role), true
		}
		if slices.Contains(rightsOf(r[role]), right) {
			return term.Escapef("allowed: user %s may %s\n\tby role %s: right %s\n", user, rightActions[right], role, right), true
		}
	}
	return term.Escapef("denied: user %s may not %s with its roles (%s)\n", user, rightActions[right], term.JoinNames(r.names())), false
}
