package auth

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func applyCommand() *cli.Command {
	return &cli.Command{
		Name:  "apply",
		Usage: "Apply users, roles, permissions and limits from a file",
		Description: "Creates and updates what the file declares, and prints each step. The format is that of --first-state.\n" +
			"With --prune, everything that the file does not declare is removed, except the user root.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "file to apply, or - for standard input"},
			&cli.BoolFlag{Name: "dry-run", Usage: "print the steps without applying them"},
			&cli.BoolFlag{Name: "prune", Usage: "remove everything that the file does not declare"},
		},
		Action: runApply,
	}
}

func runApply(c *cli.Context) error {
	name := c.String("file")
	if c.NArg() != 0 || name == "" {
		return exit.Failf(exit.BadArgs, "apply command requires -f FILE and takes no arguments")
	}
	text, err := session.ReadInput(c, name, wanted.MaxFile+1) // one more byte detects a file that is too long
	if err != nil {
		return exit.With(exit.BadArgs, fmt.Errorf("-f: %w", err))
	}
	state, err := wanted.Parse(text)
	if err != nil {
		return exit.Failf(exit.InvalidInput, "-f %s: %w", name, err)
	}
	passwords := map[string]string{}
	for _, u := range state.Users {
		if u.PasswordFile == "" {
			continue
		}
		if passwords[u.Name], err = textfile.ReadPassword(u.PasswordFile); err != nil {
			return exit.Failf(exit.InvalidInput, "-f %s: the password-file of user %q: %w", name, u.Name, err)
		}
	}
	warnWildcards(c, state)
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := conclavepb.NewAccessClient(cl.ActiveConnection()).Apply(ctx, &conclavepb.AccessApplyRequest{
			File: text, Passwords: passwords, Prune: c.Bool("prune"), DryRun: c.Bool("dry-run"),
		}, client.WaitForReady)
		if status.Code(err) == codes.Unimplemented {
			return errors.New("this member does not support apply: upgrade it, or select a newer one with --endpoints")
		}
		if err != nil {
			return client.StripStatus(err)
		}
		return s.Print.Report(printing.Report{
			Text:  func(w io.Writer) error { return printSteps(w, resp.GetSteps(), c.Bool("dry-run")) },
			Value: printing.Regular(resp),
		})
	})
}

func printSteps(w io.Writer, steps []string, dryRun bool) error {
	if len(steps) == 0 {
		_, err := fmt.Fprintln(w, "Nothing to do: the cluster already matches the file")
		return err
	}
	for _, step := range steps {
		if _, err := term.Fprintf(w, "%s\n", step); err != nil {
			return err
		}
	}
	end := "%d steps applied\n"
	if dryRun {
		end = "%d steps to apply; nothing was changed\n"
	}
	_, err := fmt.Fprintf(w, end, len(steps))
	return err
}
