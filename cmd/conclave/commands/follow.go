package commands

import (
	"context"
	"errors"
	"os"
	"slices"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/follow"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

const followDescription = `Copies the etcd or conclave cluster at <source> to the empty cluster at --endpoints,
and replicates each change until the cutover: keys with their history, leases, users
and roles. Clients can move to the new cluster one by one in the meantime; their
writes are forwarded to the source. --source-user must have the root role.

A new cluster with the built-in CA counts as empty. Connect to it with a certificate
for root, which stays valid. It gets the source's authentication setting too.

The command retries while a cluster is unavailable, and resumes after a restart. It
compares both clusters whenever it connects to the source, and exits if the source
was restored or replaced.

When all clients have moved, leave it running, and run the same command with
--cut-over from any host.`

var followSource = remote{name: "source", flagPrefix: "source-"}

func followCommand() *cli.Command {
	return &cli.Command{
		Name:        "follow",
		Usage:       "Migrate a running etcd cluster to an empty cluster without downtime",
		ArgsUsage:   "<source>",
		Description: followDescription,
		Flags: append(followSource.flags(),
			&cli.StringFlag{Name: "source-password-file", Usage: "file that contains the password of --source-user"},
			&cli.BoolFlag{Name: "cut-over", Usage: "replace the source with the new cluster; the source then rejects writes"},
			&cli.BoolFlag{Name: "force", Usage: "cut over even if the source has other clients; the data is still compared"},
		),
		Action: runFollow,
	}
}

func runFollow(c *cli.Context) error {
	if c.NArg() != 1 || c.Args().First() == "" {
		return exit.Failf(exit.BadArgs, "follow takes one argument: the endpoints of the source, such as https://10.0.0.1:2379,https://10.0.0.2:2379")
	}
	if c.Bool("force") && !c.Bool("cut-over") {
		return exit.Failf(exit.BadArgs, "--force requires --cut-over")
	}

	s, err := session.New(c)
	if err != nil {
		return err
	}

	o := follow.Options{Cluster: s.Options, Stdout: c.App.Writer, Stderr: c.App.ErrWriter, JSON: session.WantsJSON(c)}
	if o.Source, err = followSource.options(s); err != nil {
		return err
	}
	if o.Source.Auth, err = sourceLogin(c, o.Source); err != nil {
		return err
	}
	for _, ep := range o.Source.Endpoints {
		if slices.Contains(s.Endpoints, ep) {
			return exit.Failf(exit.BadArgs, "%s is also in --endpoints: pass the source as the argument, and the new cluster with --endpoints", ep)
		}
	}

	return untilStopped(c, func(ctx context.Context) error {
		if c.Bool("cut-over") {
			return follow.CutOver(ctx, o, c.Bool("force"))
		}
		return follow.Run(ctx, o)
	})
}

// sourceLogin returns the credentials for the source. A password file that an editor may have
// changed has several interpretations; the first one that the source does not reject is used.
func sourceLogin(c *cli.Context, source client.Options) (*clientv3.AuthConfig, error) {
	user := c.String("source-user")
	path := c.String("source-password-file")
	switch {
	case path == "":
		return followSource.login(c, "Source Password: ", "source-password-file")
	case user == "":
		return nil, exit.Failf(exit.BadArgs, "--source-password-file requires --source-user, such as root")
	}

	content, err := os.ReadFile(path)
	if err != nil {
		return nil, exit.Failf(exit.BadArgs, "--source-password-file: %v", err)
	}

	passwords := textfile.Secrets(content)
	textErr := textfile.Check(content)
	if len(passwords) == 0 {
		return nil, exit.Failf(exit.BadArgs, "--source-password-file %s is empty", path)
	}

	passwords = slices.DeleteFunc(passwords, func(p string) bool { return !utf8.ValidString(p) }) // gRPC cannot send those
	for i, password := range passwords {
		source.Auth = &clientv3.AuthConfig{Username: user, Password: password}
		// The last candidate needs no trial login, unless the file is not text.
		if i == len(passwords)-1 && textErr == nil {
			return source.Auth, nil
		}

		cl, err := source.Connect()
		if err == nil {
			_ = cl.Close() // only the login mattered
		}
		if !errors.Is(err, rpctypes.ErrAuthFailed) {
			return source.Auth, nil // the next connection reports any other failure
		}
	}

	return nil, exit.Failf(exit.BadArgs, "--source-password-file %s has no valid password: %w", path, textErr)
}
