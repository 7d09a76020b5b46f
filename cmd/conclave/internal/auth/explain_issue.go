package auth

import (
	"errors"
	"slices"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// parseIssueRequest parses the arguments "issue client NAME" and "issue server HOST". It returns nil for
// others.
func parseIssueRequest(c *cli.Context) *conclavepb.IssueRequest {
	args := c.Args().Slice()
	if len(args) == 3 && args[0] == "cert" && args[1] == "issue" {
		if _, err := certificate.ParseProfile(args[2]); err == nil {
			return nil // cert issue refuses a profile as its argument
		}
		args = []string{"issue", "client", args[2]}
	}
	if len(args) != 3 || args[0] != "issue" || !slices.Contains([]string{"client", "server"}, args[1]) {
		return nil
	}
	r := &conclavepb.IssueRequest{Profile: args[1], Cn: args[2]}
	if r.Profile == "server" {
		r.Hosts = args[2:]
	}
	return r
}

// explainIssue reports why a user may or may not issue a certificate.
func (b *roleCache) explainIssue(user string, r userRoles, req *conclavepb.IssueRequest) (text string, allowed bool, err error) {
	operation := term.Escapef("issue a %s certificate for %s", req.GetProfile(), req.GetCn())
	grantedBy := ""
	forSelf := req.GetProfile() == "client" && req.GetCn() == user
	for _, role := range r.names() {
		if role == auth.Root {
			return term.Escapef("allowed: user %s may %s\n\tby role %s\n", user, operation, role), true, nil
		}
		for _, right := range rightsOf(r[role]) {
			renewsOwn := forSelf && right == auth.Renew
			if auth.Covers(right, req) || renewsOwn {
				grantedBy += term.Escapef("\tby role %s: right %s\n", role, right)
			}
		}
	}

	denied := func(reason string) (string, bool, error) {
		return term.Escapef("denied: user %s may not %s: %s\n", user, operation, reason), false, nil
	}
	if grantedBy == "" {
		return denied(term.Escapef("none of its roles (%s) has a right that covers it", term.JoinNames(r.names())))
	}

	if req.GetProfile() == "client" && !forSelf {
		reason, err := b.escalation(r, req)
		if err != nil {
			return "", false, err
		}
		if reason != "" {
			return denied(reason)
		}
	}
	return term.Escapef("allowed: user %s may %s\n", user, operation) + grantedBy, true, nil
}

// escalation says why a user with these roles may not act as the user of a certificate, or returns "".
func (b *roleCache) escalation(r userRoles, req *conclavepb.IssueRequest) (string, error) {
	targetRoles, err := b.rolesOf(req.GetCn())
	switch {
	case errors.Is(err, rpctypes.ErrUserNotFound):
		return "there is no such user", nil
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return b.probeIssuer(req)
	case err != nil:
		return "", err
	}
	if excess := r.lacks(targetRoles); excess != "" {
		return req.GetCn() + " " + excess, nil
	}
	return "", nil
}

// probeIssuer is escalation for a caller that cannot read other users. A member authorizes a request before it
// notices the missing CSR, so nothing is issued, and the caller learns no more than from cert issue.
func (b *roleCache) probeIssuer(req *conclavepb.IssueRequest) (string, error) {
	ctx, cancel := b.s.Timeout()
	defer cancel()
	_, err := conclavepb.NewPKIClient(b.client.ActiveConnection()).Issue(ctx, req)
	switch status.Code(err) {
	case codes.InvalidArgument:
		return "", nil
	case codes.PermissionDenied:
		return "that user must exist, and have no more access and no issue right", nil
	default:
		return "", client.StripStatus(err)
	}
}

// lacks describes one permission or right that target has and r does not. It returns "" if there is none.
func (r userRoles) lacks(target userRoles) string {
	var ownRights []string
	for _, role := range r {
		ownRights = append(ownRights, rightsOf(role)...)
	}

	for _, name := range target.names() {
		if name == auth.Root {
			return "has the role root"
		}
		for _, right := range rightsOf(target[name]) {
			if auth.IsIssue(right) {
				return "may also issue certificates (role " + name + ")"
			}
			if !slices.Contains(ownRights, right) {
				return term.Escapef("has the right %s (role %s), and %s", right, name, requesterLacksAccess)
			}
		}
		for _, p := range (*pb.AuthRoleGetResponse)(target[name]).GetPerm() {
			if verbs := r.missing(p.GetKey(), p.GetRangeEnd(), p.GetPermType()); len(verbs) > 0 {
				return term.Escapef("may %s %s (role %s), and %s", verbs[0], effect.SpanOf(p.GetKey(), p.GetRangeEnd()).String(), name, requesterLacksAccess)
			}
		}
	}
	return ""
}

const requesterLacksAccess = "the requester does not have that access"
