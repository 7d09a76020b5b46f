package preview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxSimilar bounds the warnings of a kind that a change of one role repeats for each of its users.
const maxSimilar = 20

// Flag returns the flag --dry-run.
func Flag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "show the effect on access, without changing anything"}
}

// A Change holds the requests that a command is about to send.
type Change struct {
	// Requests must contain no password.
	Requests []proto.Message
	// Steps describe what a command with several requests does. A dry run prints them first.
	Steps []string
	// Reported are the kinds of findings that the command's own output covers.
	Reported []string
	// AlwaysWarn are the kinds of findings that a real run always warns about.
	AlwaysWarn []string
	// Extra are findings that do not follow from the requests.
	Extra []*pb.AccessFinding
}

// Of returns the change that consists of these requests.
func Of(requests ...proto.Message) Change { return Change{Requests: requests} }

// Run prints the effect of the change if --dry-run is set. Otherwise it calls do, which gets a whole
// --command-timeout to make the change, and then warns about surprises.
func (c Change) Run(s *session.Session, cl *clientv3.Client, do func(context.Context) error) error {
	if err := c.checkLevel(s, cl); err != nil {
		return err
	}

	if s.CLI.Bool("dry-run") {
		findings, err := c.Findings(s, cl)
		if err != nil {
			return err
		}
		return printDryRun(s.CLI, c.Steps, Text(s, findings)+Text(s, c.Extra))
	}

	var findings []*pb.AccessFinding
	var previewErr error
	if !cmdline.Strict(s.CLI.App) {
		// An unreachable cluster should not take twice as long to fail.
		ctx, cancel := context.WithTimeout(s.CLI.Context, s.CommandTimeout/2)
		defer cancel()
		findings, previewErr = source{s: s, cl: cl, quick: true}.findings(ctx, c.Requests)
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	if err := do(ctx); err != nil {
		return err
	}

	WarnUnknown(s.CLI, previewErr)
	for _, f := range findings {
		f.Surprise = f.GetSurprise() || slices.Contains(c.AlwaysWarn, f.GetKind())
	}
	Warn(s, slices.DeleteFunc(findings, func(f *pb.AccessFinding) bool { return slices.Contains(c.Reported, f.GetKind()) }))
	Warn(s, c.Extra)
	return nil
}

// checkLevel refuses a right that the cluster cannot grant yet. A member would do so only after the earlier
// requests of the change, and one of the previous release would not say why.
func (c Change) checkLevel(s *session.Session, cl *clientv3.Client) error {
	if !slices.ContainsFunc(c.Requests, auth.GrantsAdminRight) {
		return nil
	}

	upgrade := pb.NewUpgradeClient(cl.ActiveConnection())
	status, err := call(s.CLI.Context, source{s: s, cl: cl}, upgrade.Status, &pb.UpgradeStatusRequest{})
	switch {
	case errors.Is(err, errors.ErrUnsupported): // the server has no rights at all, which the command reports
		return nil
	case err != nil:
		return err
	case status.GetLevel() < feature.AdminRights:
		return auth.ErrRightNeedsUpgrade
	}
	return nil
}

// Findings returns the effect of the change.
func (c Change) Findings(s *session.Session, cl *clientv3.Client) ([]*pb.AccessFinding, error) {
	return source{s: s, cl: cl}.findings(s.CLI.Context, c.Requests)
}

// WarnUnknown says that an effect could not be computed, unless err is nil.
func WarnUnknown(c *cli.Context, err error) {
	if err != nil {
		session.Warn(c, "the effect on access was not checked: "+term.Escape(err.Error()))
	}
}

// Warn prints the surprises among the findings about a change that has been made.
func Warn(s *session.Session, findings []*pb.AccessFinding) {
	similar := 0
	for _, f := range findings {
		if !f.GetSurprise() {
			continue
		}
		switch f.GetKind() {
		case effect.KindLockout: // it is too late for the advice
			f = &pb.AccessFinding{Text: summary(s, f)}
		case effect.KindLoss, effect.KindRemains:
			similar++
			if similar > maxSimilar {
				continue
			}
		}
		fmt.Fprint(s.CLI.App.ErrWriter, "Warning: ", text(s, f))
	}

	if similar > maxSimilar {
		session.Warn(s.CLI, fmt.Sprintf("omitted %d more warnings about lost or remaining access", similar-maxSimilar))
	}
}

// Text returns findings as lines. Their commands reach the session's cluster.
func Text(s *session.Session, findings []*pb.AccessFinding) string {
	var b strings.Builder
	for _, f := range findings {
		b.WriteString(text(s, f))
	}
	return b.String()
}

// summary returns the first line of a finding. A revocation does not lock out the local administrator, who gets a new
// certificate for each command.
func summary(s *session.Session, f *pb.AccessFinding) string {
	if f.GetKind() == effect.KindLockout && s.LocalDataDir != "" && s.CLI.Command.Name == "revoke" {
		return "after this change, status needs a certificate on the members' hosts too; " +
			"conclave cert issue root still works there"
	}
	return f.GetText()
}

func text(s *session.Session, f *pb.AccessFinding) string {
	var b strings.Builder
	b.WriteString(term.Escapef("%s\n", summary(s, f)))
	for _, line := range f.GetDetails() {
		b.WriteString(term.Escapef("\t%s\n", line))
	}
	if f.GetAdvice() != "" {
		b.WriteString(term.Escapef("%s\n", f.GetAdvice()))
	}
	for _, command := range f.GetCommands() {
		program := term.ShellJoin(append([]string{cmdline.Conclave}, s.ConnectionFlags(false)...))
		b.WriteString(term.Escapef("\t%s%s\n", program, strings.TrimPrefix(command, cmdline.Conclave)))
	}
	return b.String()
}

// PrintDryRun prints the result of a dry run.
func PrintDryRun(c *cli.Context, text string) error { return printDryRun(c, nil, text) }

func printDryRun(c *cli.Context, steps []string, text string) error {
	effects := []string{}
	for line := range strings.Lines(text) {
		effects = append(effects, strings.TrimSpace(line))
	}
	result := session.Fields{"dry_run": true, "effects": effects}

	if steps != nil {
		result["steps"] = steps
	}
	if len(steps) > 0 {
		text = strings.Join(steps, "\n") + "\n\n" + text
	}

	defer session.PrintHint(c, "Dry run: nothing was changed.")
	return session.PrintResult(c, text, result)
}
