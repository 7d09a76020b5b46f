package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// A remote is the second cluster of follow or make-mirror. It has its own connection flags.
type remote struct{ name, flagPrefix string }

// flags returns the flags for TLS and the login.
func (r remote) flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: r.flagPrefix + "cert", Usage: "TLS client certificate file for the " + r.name},
		&cli.StringFlag{Name: r.flagPrefix + "key", Usage: "TLS client key file for the " + r.name},
		&cli.StringFlag{Name: r.flagPrefix + "cacert", Usage: "CA bundle to verify the " + r.name + "'s certificates"},
		&cli.BoolFlag{Name: r.flagPrefix + "insecure-transport", Value: true, Usage: "disable transport security for connections to the " + r.name},
		&cli.StringFlag{Name: r.flagPrefix + "user", Usage: "username[:password] for the " + r.name + " (prompts if the password is omitted)"},
	}
}

// options returns the connection options, without a login. The endpoints are the first argument.
func (r remote) options(s *session.Session) (client.Options, error) {
	o := s.Options
	c := s.CLI
	o.Dialer = nil
	o.Auth = nil
	o.Endpoints = strings.Split(c.Args().First(), ",")
	if slices.Contains(o.Endpoints, "") {
		return o, exit.Failf(exit.BadArgs, "the %s %q contains an empty endpoint: expected host:port, such as 127.0.0.1:2379", r.name, c.Args().First())
	}
	o.TLS = clientv3.SecureConfig{
		Cert: c.String(r.flagPrefix + "cert"), Key: c.String(r.flagPrefix + "key"), Cacert: c.String(r.flagPrefix + "cacert"),
		InsecureTransport: c.Bool(r.flagPrefix + "insecure-transport"),
	}
	return o, nil
}

// login returns the credentials, and prompts if neither passwordFlag nor the user flag has a password.
func (r remote) login(c *cli.Context, prompt, passwordFlag string) (*clientv3.AuthConfig, error) {
	return session.Login(c.String(r.flagPrefix+"user"), c.String(passwordFlag), func() (string, error) {
		password, err := session.PromptSecret(c, prompt)
		if err != nil && password == "" {
			return "", fmt.Errorf("no password entered: type it, or specify --%s", passwordFlag)
		}
		return password, nil
	})
}

// untilStopped calls run with a context that SIGINT and SIGTERM cancel.
func untilStopped(c *cli.Context, run func(context.Context) error) error {
	ctx, stop := session.Interruptible(c)
	defer stop()
	err := run(ctx)
	if errors.Is(err, source.ErrStopped) {
		return exit.With(exit.Interrupted, err)
	}
	return err
}
