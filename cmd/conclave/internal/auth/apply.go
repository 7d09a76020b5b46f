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
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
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
			"Lists what the cluster has beyond the file. With --prune, that is removed, except the user root.\n" +
			"On a terminal, asks before it disables authentication, deletes a user, invalidates a certificate or locks you out.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "file to apply, or - for standard input"},
			&cli.BoolFlag{Name: "dry-run", Usage: "print the steps and their effect on access, without applying them"},
			&cli.BoolFlag{Name: "check", Usage: "like --dry-run, but exit with 1 if the cluster differs from the file"},
			&cli.BoolFlag{Name: "prune", Usage: "remove everything that the file does not declare"},
			&cli.StringFlag{
				Name:  "prune-tracked",
				Usage: "revoke only the undeclared permissions that a tracking role has too; its name is this prefix and the role's name",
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
	request := &conclavepb.AccessApplyRequest{File: text, Passwords: passwords, Prune: c.Bool("prune")}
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
	tracked []wanted.Step // those of --prune-tracked, which follow the member's
}

func (a *applyJob) run(want *wanted.State) error {
	c := a.s.CLI
	if prefix := c.String("prune-tracked"); prefix != "" {
		current, err := preview.State(a.s, a.cl)
		if err != nil {
			return err
		}
		a.tracked = planTracked(current.Auth, want, prefix)
	}

	mayAskToDisable := !want.Authentication && term.IsInteractive(c.App.Reader)
	if cmdline.Strict(c.App) && !c.Bool("check") && !mayAskToDisable {
		return a.sendAndPrint()
	}

	planned, err := a.send(true)
	if err != nil {
		return err
	}
	if err := a.checkNewHashes(want, planned.GetSteps()); err != nil {
		return err
	}

	a.review = reviewFile(a.s, a.cl, want, planned.GetSteps(), a.tracked)
	preview.WarnUnknown(c, a.review.err)
	if a.dryRun {
		return a.printDryRun(planned)
	}

	prompted, err := a.confirm(planned.GetSteps())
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

	const remedy = "upgrade it, or select a newer one with --endpoints"
	switch st := status.Convert(err); {
	case st.Code() == codes.Unimplemented:
		return nil, errors.New("this member does not support apply: " + remedy)
	case st.Code() == codes.InvalidArgument && strings.Contains(st.Message(), keepUnsupported):
		return nil, errors.New(`this member does not support "password: keep": ` + remedy)
	}
	return resp, client.StripStatus(err)
}

// keepUnsupported is how members up to 0.5.0 refuse password: keep.
const keepUnsupported = "plaintext passwords are not accepted"

func (a *applyJob) send(dryRun bool) (*conclavepb.AccessApplyResponse, error) {
	a.request.DryRun = dryRun
	resp, err := sendFile(a.s, a.cl, a.request)
	if err != nil {
		return nil, err
	}
	for _, step := range a.tracked {
		if !dryRun {
			if err := a.sendTracked(step); err != nil {
				return nil, fmt.Errorf("%s: %w; apply the file again for the remaining steps", step.Text, err)
			}
		}
		resp.Steps = append(resp.Steps, step.Text)
	}
	return resp, nil
}

func (a *applyJob) sendAndPrint() error {
	resp, err := a.send(a.dryRun)
	if err != nil {
		return err
	}
	return a.print(resp)
}

// printDryRun keeps standard output for the steps, which scripts read. It returns the result of --check.
func (a *applyJob) printDryRun(planned *conclavepb.AccessApplyResponse) error {
	if err := a.print(planned); err != nil {
		return err
	}
	fmt.Fprint(a.s.CLI.App.ErrWriter, preview.Text(a.s, a.review.effect))
	preview.Warn(a.s, a.review.undeclared)
	switch {
	case !a.s.CLI.Bool("check"):
		return nil
	case len(planned.GetSteps())+len(a.review.undeclared) > 0:
		return errors.New("the cluster differs from the file")
	case a.review.err != nil:
		return errors.New("cannot tell whether the cluster has more than the file declares")
	}
	return nil
}

func (a *applyJob) print(resp *conclavepb.AccessApplyResponse) error {
	return a.s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { return a.printSteps(w, resp.GetSteps()) },
		Value: printing.Regular(resp),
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
