package commands

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func limitsCommand() *cli.Command {
	subjectFlags := func(extra ...cli.Flag) []cli.Flag {
		return append([]cli.Flag{
			&cli.StringFlag{Name: "user", Usage: "apply to this user, or to clients with this certificate name"},
			&cli.StringFlag{Name: "role", Usage: "apply to each user with this role, individually"},
			&cli.StringFlag{Name: "prefix", Usage: "apply to the total of all requests for keys with this prefix; \"\" means all keys"},
		}, extra...)
	}
	return &cli.Command{
		Name:  "limits",
		Usage: "Manage request rate limits",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "List the limits and how often the responding member enforced them", Action: session.WithoutArgs(runLimitsList)},
			{Name: "set", Usage: "Set or replace the limit of a user, role or prefix", Action: runLimitsSet,
				Description: "Limits apply per member: clients that use all members of a three-member cluster can reach three times the limit, so\n" +
					"set a third of the intended total. A request that exceeds the limit is delayed for up to one second, and rejected if it\n" +
					"would have to wait longer.",
				Flags: subjectFlags(
					&cli.Uint64Flag{Name: "reads", Usage: "reads per second, per member"},
					&cli.Uint64Flag{Name: "writes", Usage: "writes per second, per member"},
					&cli.StringFlag{Name: "bytes", Usage: "bytes of keys and values per second, per member, such as 500KiB or 10MiB"},
					&cli.BoolFlag{Name: "report-only", Usage: "only count and log requests that exceed the limit"})},
			{Name: "remove", Usage: "Remove the limit of a user, role or prefix", Action: runLimitsRemove, Flags: subjectFlags()},
		},
	}
}

// limitSubject reads --user, --role or --prefix.
func limitSubject(c *cli.Context) (*conclavepb.LimitSubject, error) {
	var subjects []*conclavepb.LimitSubject
	if c.IsSet("user") {
		subjects = append(subjects, &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_User{User: c.String("user")}})
	}
	if c.IsSet("role") {
		subjects = append(subjects, &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Role{Role: c.String("role")}})
	}
	if c.IsSet("prefix") {
		subjects = append(subjects, &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{Prefix: []byte(c.String("prefix"))}})
	}
	if len(subjects) != 1 || c.NArg() > 0 {
		return nil, exit.Failf(exit.BadArgs, "limits %s requires exactly one of --user NAME, --role NAME and --prefix PREFIX, and takes no arguments", c.Command.Name)
	}
	return subjects[0], nil
}

func runLimitsSet(c *cli.Context) error {
	subject, err := limitSubject(c)
	if err != nil {
		return err
	}

	limit := &conclavepb.Limit{Subject: subject, Reads: c.Uint64("reads"), Writes: c.Uint64("writes"), ReportOnly: c.Bool("report-only")}
	if text := c.String("bytes"); text != "" {
		if limit.Bytes, err = wanted.ParseBytes(text); err != nil {
			return exit.Failf(exit.BadArgs, "--bytes %w", err)
		}
	}
	if limit.Reads == 0 && limit.Writes == 0 && limit.Bytes == 0 {
		return exit.Failf(exit.BadArgs, "limits set requires --reads, --writes or --bytes greater than 0; to remove a limit, use conclave limits remove")
	}

	return changeLimit(c, func(ctx context.Context, shares conclavepb.SharesClient) (any, string, error) {
		_, err := shares.SetLimit(ctx, limit, client.WaitForReady)
		return printing.Regular(newListedLimit(&conclavepb.LimitState{Limit: limit})), "Limit set: " + wanted.LimitText(limit) + "\n", err
	})
}

func runLimitsRemove(c *cli.Context) error {
	subject, err := limitSubject(c)
	if err != nil {
		return err
	}
	return changeLimit(c, func(ctx context.Context, shares conclavepb.SharesClient) (any, string, error) {
		_, err := shares.RemoveLimit(ctx, &conclavepb.RemoveLimitRequest{Subject: subject}, client.WaitForReady)
		return session.Fields{"removed": true}, "Limit removed\n", err
	})
}

func changeLimit(c *cli.Context, change func(context.Context, conclavepb.SharesClient) (resp any, done string, err error)) error {
	return session.WithNamedUser(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, done, err := change(ctx, conclavepb.NewSharesClient(cl.ActiveConnection()))
		if err != nil {
			return explainLimitsError(err)
		}
		return s.Print.Report(printing.Report{Text: printing.Plain(done), Value: resp})
	})
}

// explainLimitsError explains the error of a server that does not support limits.
func explainLimitsError(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return errors.New("the endpoint does not support limits: it is not conclave")
	}
	return client.StripStatus(err)
}

// listedLimit is a limit in the JSON of limits list. It has one of user, role and prefix.
type listedLimit struct {
	User       *string `json:"user,omitempty"`
	Role       *string `json:"role,omitempty"`
	Prefix     *string `json:"prefix,omitempty"`
	Reads      uint64  `json:"reads"`
	Writes     uint64  `json:"writes"`
	Bytes      uint64  `json:"bytes"`
	ReportOnly bool    `json:"reportOnly"`
	Delayed    uint64  `json:"delayed"`
	Refused    uint64  `json:"refused"`
}

func newListedLimit(s *conclavepb.LimitState) listedLimit {
	l := s.GetLimit()
	out := listedLimit{Reads: l.GetReads(), Writes: l.GetWrites(), Bytes: l.GetBytes(), ReportOnly: l.GetReportOnly(), Delayed: s.GetDelayed(), Refused: s.GetRefused()}
	switch subject := l.GetSubject().GetOf().(type) {
	case *conclavepb.LimitSubject_User:
		out.User = &subject.User
	case *conclavepb.LimitSubject_Role:
		out.Role = &subject.Role
	case *conclavepb.LimitSubject_Prefix:
		out.Prefix = new(string(subject.Prefix))
	}
	return out
}

func runLimitsList(c *cli.Context) error {
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := conclavepb.NewSharesClient(cl.ActiveConnection()).ListLimits(ctx, &conclavepb.ListLimitsRequest{}, client.WaitForReady)
		if err != nil {
			return explainLimitsError(err)
		}

		var text strings.Builder
		table := [][]string{{"limit", "delayed", "refused"}}
		list := []listedLimit{}
		screen := term.NewTable(
			term.Column{Name: "applies to", Wrap: true}, term.Column{Name: "limit", Wrap: true},
			term.Column{Name: "delayed", Right: true}, term.Column{Name: "refused", Right: true},
		)
		for _, l := range resp.GetLimits() {
			limit := wanted.LimitText(l.GetLimit())
			fmt.Fprintf(&text, "%s\n\tdelayed %d, refused %d\n", limit, l.GetDelayed(), l.GetRefused())
			table = append(table, []string{limit, strconv.FormatUint(l.GetDelayed(), 10), strconv.FormatUint(l.GetRefused(), 10)})
			list = append(list, newListedLimit(l))
			subject := l.GetLimit().GetSubject().Text()
			screen.Row(subject, strings.TrimPrefix(limit, subject+": "), l.GetDelayed(), l.GetRefused())
		}

		return s.Print.Report(printing.Report{
			Text: printing.Plain(text.String()), Screen: printing.List(screen, "No limits."), Table: table, Value: printing.Regular(list),
		})
	})
}
