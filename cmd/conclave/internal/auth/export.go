package auth

import (
	"context"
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
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func exportCommand() *cli.Command {
	return &cli.Command{
		Name:  "export",
		Usage: "Print the users, roles, limits and login rules as a file for apply",
		Description: "Applying the file changes nothing. It contains no secrets: a user with a password has \"password: keep\".\n" +
			"If the format cannot express something, prints the rest, lists what is missing, and exits with 1.\n" +
			"Requires the role root or the right audit.",
		Action: session.WithArgs(0, "auth export command does not accept any arguments", runAuthExport),
	}
}

func runAuthExport(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	file, omitted, err := exportFile(s, cl)
	if err != nil {
		return err
	}

	problems := []string{}
	for _, item := range omitted {
		problems = append(problems, term.Escapef("it omits %s", item))
	}
	problems = append(problems, verifyExport(s, cl, []byte(file))...)

	const inexact = "the exported file may not match the cluster"
	if len(problems) > 0 { // whoever applies the file may not have seen the error
		file = "# Warning: " + inexact + ":\n#   " + strings.Join(problems, "\n#   ") + "\n" + file
	}
	err = s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { return term.Fprint(w, file) },
		Value: session.Fields{"file": file, "complete": len(problems) == 0, "problems": problems},
	})
	if err != nil || len(problems) == 0 {
		return err
	}
	return errors.New(inexact + ":\n  " + strings.Join(problems, "\n  "))
}

// exportFile returns the cluster's users file, and what that cannot express.
func exportFile(s *session.Session, cl *clientv3.Client) (file string, omitted []string, err error) {
	current, err := preview.State(s, cl)
	if err != nil {
		return "", nil, err
	}
	limits, err := listLimits(s, cl)
	if err != nil {
		return "", nil, fmt.Errorf("cannot list the rate limits: %w", err)
	}

	file, omitted = current.Export(limits)
	return file, omitted, nil
}

// verifyExport asks the member for the steps of a file. That also reveals a change during the export.
func verifyExport(s *session.Session, cl *clientv3.Client, file []byte) (problems []string) {
	if _, err := wanted.Parse(file); err != nil {
		return []string{term.Escapef("apply would refuse it: %s", err.Error())}
	}

	planned, err := sendFile(s, cl, &conclavepb.AccessApplyRequest{File: file, DryRun: true})
	if errcode.Of(err) == errcode.PermissionDenied {
		return verifyUnchanged(s, cl, string(file))
	}
	if err != nil {
		return []string{term.Escapef("it cannot be verified: %s", err.Error())}
	}

	for _, step := range planned.GetSteps() {
		problems = append(problems, term.Escapef("applying it would %s", step))
	}
	return problems
}

// verifyUnchanged is verifyExport for a user with the right audit. Even a dry run of apply is only for root,
// because it tells whether a password is correct.
func verifyUnchanged(s *session.Session, cl *clientv3.Client, file string) (problems []string) {
	switch again, _, err := exportFile(s, cl); {
	case err != nil:
		return []string{term.Escapef("it cannot be verified: %s", err.Error())}
	case again != file:
		return []string{"the cluster changed during the export"}
	}
	return nil
}

// listLimits returns the rate limits. A server that does not support them has none.
func listLimits(s *session.Session, cl *clientv3.Client) (limits []*conclavepb.Limit, err error) {
	ctx, cancel := s.Timeout()
	defer cancel()
	list, err := conclavepb.NewSharesClient(cl.ActiveConnection()).ListLimits(ctx, &conclavepb.ListLimitsRequest{}, client.WaitForReady)
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}

	for _, state := range list.GetLimits() {
		limits = append(limits, state.GetLimit())
	}
	return limits, client.StripStatus(err)
}
