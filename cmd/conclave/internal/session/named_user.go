package session

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// WithNamedUser is WithClient for a command whose own --user hides the global one. It refuses a login there,
// because the command would print, store and log the password as a part of a name.
func WithNamedUser(c *cli.Context, do func(context.Context, *Session, *clientv3.Client) error) error {
	return WithConnection(c, func(s *Session, cl *clientv3.Client) error {
		if err := s.refuseLogin(cl, c.String("user")); err != nil {
			return err
		}

		ctx, cancel := s.Timeout()
		defer cancel()
		return do(ctx, s, cl)
	})
}

// refuseLogin returns an error if value is a valid NAME:PASSWORD. Only a login can prove that: names may contain
// colons, as system:node:x does, and need not be those of existing users.
func (s *Session) refuseLogin(cl *clientv3.Client, value string) error {
	name, password, _ := strings.Cut(value, ":")
	if name == "" || password == "" {
		return nil
	}

	ctx, cancel := s.Timeout()
	defer cancel()

	// Avoid a failed login where possible, because members log and throttle those.
	if list, err := cl.UserList(ctx); err == nil {
		if slices.Contains(list.Users, value) || !slices.Contains(list.Users, name) {
			return nil
		}
	}

	if _, err := cl.Authenticate(ctx, name, password); err == nil {
		refusal := problem.New("login-as-name", "--user contains the password of user %q, but this command's --user takes only a name", name)
		remedy := problem.Do("a login goes before the command, as in: conclave --user LOGIN COMMAND --user NAME")
		return exit.With(exit.BadArgs, refusal.With(remedy))
	}
	return nil
}
