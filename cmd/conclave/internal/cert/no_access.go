package cert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// warnNoAccess warns if a certificate of a user will allow nothing, or if its context cannot renew it because of
// contextLifetime. It is silent if the caller cannot find out. noUser reports that the user does not exist.
func warnNoAccess(ctx context.Context, c *cli.Context, cl *clientv3.Client, user string, contextLifetime time.Duration) (noUser bool) {
	state, err := cl.AuthStatus(ctx)
	if err != nil {
		return false
	}
	caller, err := pb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &pb.AccessCheckRequest{})
	if err != nil || strings.HasPrefix(caller.GetUser(), "conclave://") { // --client-cert-user uri: users have other names
		return false
	}
	if !state.Enabled {
		warnFullAccess(ctx, c, cl, user)
		return false
	}
	if own, err := client.GrantsOf(ctx, cl, caller.GetUser()); err != nil || !own.Root {
		return false // asking about another user would leave a denial in the audit log
	}

	const prefix = "the certificate will give no access to keys, because user %q "
	switch grants, err := client.GrantsOf(ctx, cl, user); {
	case errors.Is(err, rpctypes.ErrUserNotFound):
		session.Warn(c, fmt.Sprintf(prefix+"does not exist. It can only connect, and read /health, /version and /metrics. "+
			"To give it access, run: conclave user add %s --no-password --readwrite PREFIX", user, term.ShellQuote(user)))
		return true
	case err == nil && grants.None():
		session.Warn(c, fmt.Sprintf(prefix+"has no permissions; to grant a role, run: conclave user grant-role %s ROLE",
			user, term.ShellQuote(user)))
	case err == nil && !grants.Root && contextLifetime > certificate.ClientLifetime:
		session.Warn(c, "the context cannot renew this certificate: "+client.LongLifetimeRule)
	}
	return false
}

// warnFullAccess says that a certificate has more access than its user while authentication is disabled.
func warnFullAccess(ctx context.Context, c *cli.Context, cl *clientv3.Client, user string) {
	const prefix = "the certificate will give full access, because authentication is disabled. "
	switch found, err := cl.UserGet(ctx, user); {
	case user == auth.Root:
	case errors.Is(err, rpctypes.ErrUserNotFound):
		session.Warn(c, fmt.Sprintf(prefix+"After conclave auth enable, it will give no access to keys, because user %q does not exist", user))
	case err != nil || !slices.Contains(found.Roles, auth.Root):
		session.Warn(c, fmt.Sprintf(prefix+"The permissions of user %q apply only after conclave auth enable", user))
	}
}

// contextLifetime returns --lifetime if the certificate is for a context, and otherwise 0.
func (j *certJob) contextLifetime() time.Duration {
	if j.context == nil {
		return 0
	}
	return j.request.Lifetime
}

// mayLackAccess reports whether warnNoAccess applies to the job. With authentication, root always has access.
func (j *certJob) mayLackAccess() bool {
	return j.renews == nil && j.request.Profile == certificate.ProfileClient && j.request.CN != auth.Root
}

// warnNoAccessOffline is warnNoAccess for a certificate from the directory of a running member.
func (j *certJob) warnNoAccessOffline(dataDir string) {
	_ = j.callMemberAsRoot(dataDir, func(ctx context.Context, cl *clientv3.Client) error { // issuing needs no connection
		j.noUser = warnNoAccess(ctx, j.c, cl, j.request.CN, j.contextLifetime())
		return nil
	})
}
