package auth

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func applyCommand() *cli.Command {
	return &cli.Command{
		Name:  "apply",
		Usage: "Apply users, roles, permissions and limits from a file",
		Description: "Gives each user and role that the file declares exactly what the file says, and prints each step.\n" +
			"The format is that of --first-state. Other users and roles are listed. With --prune, they are deleted, except root.\n" +
			"On a terminal, asks before it disables authentication, deletes a user, invalidates a certificate or locks you out.\n" +
			"Without a terminal, disables authentication only with --yes.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "file to apply, or - for standard input"},
			&cli.BoolFlag{Name: "dry-run", Usage: "print the steps and their effect on access, without applying them"},
			&cli.BoolFlag{Name: "check", Usage: "like --dry-run, but exit with 1 if the cluster differs from the file"},
			&cli.BoolFlag{Name: "prune", Usage: "remove everything that the file does not declare"},
			&cli.BoolFlag{Name: "keep-extra", Usage: "let declared users and roles keep the roles, permissions and rights that the file omits"},
			&cli.StringFlag{
				Name:  "prune-tracked",
				Usage: "like --keep-extra, but revoke the permissions that a tracking role has too; its name is this prefix and the role's name",
			},
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation prompt"},
		},
		Action: runApply,
	}
}

func runApply(c *cli.Context) error {
	name := c.String("file")
	if c.NArg() != 0 || name == "" {
		return exit.Failf(exit.BadArgs, "apply command requires -f FILE and takes no arguments")
	}
	if c.IsSet("prune-tracked") && (c.String("prune-tracked") == "" || c.Bool("prune")) {
		return exit.Failf(exit.BadArgs, "--prune-tracked requires a prefix, and cannot be used with --prune")
	}
	if c.Bool("keep-extra") && c.Bool("prune") {
		return exit.Failf(exit.BadArgs, "--keep-extra cannot be used with --prune")
	}

	text, err := session.ReadInput(c, name, wanted.MaxFile+1) // one more byte detects a file that is too long
	if err != nil {
		return exit.With(exit.BadArgs, fmt.Errorf("-f: %w", err))
	}
	state, err := wanted.Parse(text)
	if err != nil {
		return exit.Failf(exit.InvalidInput, "-f %s: %w", name, err)
	}
	state.Exact = !c.Bool("keep-extra") && !c.IsSet("prune-tracked")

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
	request := &conclavepb.AccessApplyRequest{File: text, Passwords: passwords, Prune: c.Bool("prune"), Exact: state.Exact}
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		a := &applyJob{s: s, cl: cl, request: request, dryRun: c.Bool("dry-run") || c.Bool("check")}
		return a.run(state)
	})
}

// applyJob is one run of apply.
type applyJob struct {
	s       *session.Session
	cl      *clientv3.Client
	request *conclavepb.AccessApplyRequest
	dryRun  bool
	review  review
	own     ownSteps
}

func (a *applyJob) run(want *wanted.State) error {
	c := a.s.CLI
	planned, err := a.sendFile(true)
	if err != nil {
		return err
	}

	current, err := preview.State(a.s, a.cl)
	if err != nil {
		return err
	}
	if a.own, err = planOwnSteps(a.s, a.cl, current, want); err != nil {
		return err
	}

	if err := a.checkNewHashes(want, planned); err != nil {
		return err
	}

	a.review = reviewFile(a.s, a.cl, current, want, planned, a.own)
	preview.WarnUnknown(c, a.review.err)
	if a.dryRun {
		return a.printDryRun(a.own.around(planned))
	}

	prompted, err := a.confirm(planned)
	if err != nil {
		return err
	}

	if err := a.sendAndPrint(); err != nil {
		return err
	}
	if !prompted || !term.IsTerminal(c.App.ErrWriter) {
		preview.Warn(a.s, a.review.effect)
	}
	preview.Warn(a.s, a.review.undeclared)
	return nil
}

// sendFile sends a file that this command has parsed to a member.
func sendFile(s *session.Session, cl *clientv3.Client, r *conclavepb.AccessApplyRequest) (*conclavepb.AccessApplyResponse, error) {
	ctx, cancel := s.Timeout()
	defer cancel()
	resp, err := conclavepb.NewAccessClient(cl.ActiveConnection()).Apply(ctx, r, client.WaitForReady)

	switch st := status.Convert(err); {
	case st.Code() == codes.Unimplemented:
		return nil, errors.New("the endpoint does not support apply: it is not conclave")
	case st.Code() == codes.InvalidArgument && strings.HasSuffix(st.Message(), undeclaredUnsupported):
		return nil, fmt.Errorf("%s, which this member requires: upgrade it, or select a newer one with --endpoints", st.Message())
	case st.Code() == codes.InvalidArgument && strings.HasPrefix(st.Message(), wanted.ErrInvalid.Error()):
		return nil, exit.With(exit.InvalidInput, client.StripStatus(err))
	}
	return resp, client.StripStatus(err)
}

// undeclaredUnsupported is how version 0.8.0 refuses a role that the file uses, but does not declare.
const undeclaredUnsupported = "is not defined under roles"

// sendFile returns the member's steps.
func (a *applyJob) sendFile(dryRun bool) ([]string, error) {
	a.request.DryRun = dryRun
	resp, err := sendFile(a.s, a.cl, a.request)
	return resp.GetSteps(), err
}

func (a *applyJob) sendSteps(steps []wanted.Step) error {
	for _, step := range steps {
		if err := sendStep(a.s, a.cl, step); err != nil {
			return interrupted(err)
		}
	}
	return nil
}

func (a *applyJob) sendAndPrint() error {
	if err := a.sendSteps(a.own.before); err != nil {
		return err
	}

	taken, err := a.sendFile(false)
	if err != nil {
		return err
	}

	if err := a.sendSteps(a.own.remaining(taken)); err != nil {
		return err
	}
	return a.print(a.own.around(taken))
}

// printDryRun keeps standard output for the steps, which scripts read. It returns the result of --check.
func (a *applyJob) printDryRun(planned []string) error {
	if err := a.print(planned); err != nil {
		return err
	}
	fmt.Fprint(a.s.CLI.App.ErrWriter, preview.Text(a.s, a.review.effect))
	preview.Warn(a.s, a.review.undeclared)
	switch {
	case !a.s.CLI.Bool("check"):
		return nil
	case len(planned)+len(a.review.undeclared) > 0:
		return errors.New("the cluster differs from the file")
	case a.review.err != nil:
		return errors.New("cannot tell whether the cluster has more than the file declares")
	}
	return nil
}

func (a *applyJob) print(steps []string) error {
	return a.s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { return a.printSteps(w, steps) },
		Value: printing.Regular(&conclavepb.AccessApplyResponse{Steps: steps}),
	})
}

func (a *applyJob) printSteps(w io.Writer, steps []string) error {
	if len(steps) == 0 {
		reason := "the cluster already matches the file"
		if len(a.review.undeclared) > 0 || a.review.err != nil {
			reason = "everything that the file declares exists"
		}
		_, err := fmt.Fprintln(w, "Nothing to do:", reason)
		return err
	}

	for _, step := range steps {
		if _, err := term.Fprintf(w, "%s\n", step); err != nil {
			return err
		}
	}

	summary := "%s applied\n"
	if a.dryRun {
		summary = "%s to apply; nothing was changed\n"
	}
	_, err := fmt.Fprintf(w, summary, printing.Count(len(steps), "step"))
	return err
}
