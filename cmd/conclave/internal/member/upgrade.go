package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func upgradeCommand() *cli.Command {
	return &cli.Command{
		Name:  "upgrade",
		Usage: "Show or finish a cluster upgrade",
		Description: "Until the upgrade is finished, each member can be rolled back to its previous version, and features that require\n" +
			"the new version stay disabled.",
		Subcommands: []*cli.Command{{
			Name:  "status",
			Usage: "Show the active feature level and the level that each member supports",
			Action: upgradeAction("status", func(ctx context.Context, c conclavepb.UpgradeClient) (*conclavepb.UpgradeStatusResponse, error) {
				return c.Status(ctx, &conclavepb.UpgradeStatusRequest{}, client.WaitForReady)
			}),
		}, {
			Name:  "finish",
			Usage: "Activate the highest feature level that all members support (irreversible)",
			Action: upgradeAction("finish", func(ctx context.Context, c conclavepb.UpgradeClient) (*conclavepb.UpgradeStatusResponse, error) {
				return c.Finish(ctx, &conclavepb.UpgradeFinishRequest{}, client.WaitForReady)
			}),
		}},
	}
}

func upgradeAction(name string, call func(context.Context, conclavepb.UpgradeClient) (*conclavepb.UpgradeStatusResponse, error)) cli.ActionFunc {
	return session.WithArgs(0, "upgrade "+name+" command accepts no arguments", func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		r, err := call(ctx, conclavepb.NewUpgradeClient(cl.ActiveConnection()))
		if status.Code(err) == codes.Unimplemented {
			return errors.New("the endpoint has no feature levels: it is not conclave")
		}
		if err != nil {
			return client.StripStatus(err)
		}

		summary := upgradeSummary(s.CLI.App, r, name == "finish")
		err = s.Print.Report(printing.Report{
			Text:   printing.Plain(upgradeText(r, summary)),
			Table:  upgradeRows(r),
			Screen: func(w io.Writer) error { return showUpgrade(w, r, summary) },
			Value:  printing.Regular(r),
		})

		if older := olderMembers(r); err == nil && name == "finish" && len(older) > 0 {
			return fmt.Errorf("the upgrade is not finished: upgrade %s first", strings.Join(older, ", "))
		}
		return err
	})
}

// olderMembers returns the members that support a lower feature level than another member does.
func olderMembers(r *conclavepb.UpgradeStatusResponse) (names []string) {
	var newest uint32
	for _, m := range r.GetMembers() {
		newest = max(newest, m.GetLevel())
	}
	for _, m := range r.GetMembers() {
		if m.GetLevel() < newest {
			names = append(names, cmp.Or(m.GetName(), fmt.Sprintf("%x", m.GetId())))
		}
	}
	return names
}

func upgradeRows(r *conclavepb.UpgradeStatusResponse) [][]string {
	rows := [][]string{{"ID", "Name", "Supported level", "Active level"}}
	for _, m := range r.GetMembers() {
		level := fmt.Sprint(m.GetLevel())
		if m.GetLevel() == 0 {
			level = "not told"
		}
		rows = append(rows, []string{fmt.Sprintf("%x", m.GetId()), m.GetName(), level, fmt.Sprint(r.GetLevel())})
	}
	return rows
}

func upgradeText(r *conclavepb.UpgradeStatusResponse, summary string) string {
	var b strings.Builder
	for _, row := range upgradeRows(r)[1:] {
		fmt.Fprintf(&b, "%s, %s, level %s\n", row[0], row[1], row[2])
	}
	return b.String() + summary + "\n"
}

// upgradeSummary describes the active feature level and the next step.
func upgradeSummary(app *cli.App, r *conclavepb.UpgradeStatusResponse, finished bool) string {
	detail := "nothing to finish"
	switch {
	case r.GetCapable() == 0:
		detail = "some members have not reported a feature level; start them"
	case r.GetCapable() > r.GetLevel():
		detail = fmt.Sprintf("all members support level %d; run \"%s\" when you no longer need to roll back",
			r.GetCapable(), session.CommandLine(app, "upgrade", "finish"))
	case len(olderMembers(r)) > 0:
		detail = "an older version still runs on " + strings.Join(olderMembers(r), ", ")
	case finished:
		detail = "the upgrade is finished"
	}
	text := fmt.Sprintf("Feature level %d is active: %s", r.GetLevel(), detail)
	if id := r.GetIncarnation(); id != "" {
		return "Incarnation ID: " + id + "\n" + text
	}
	return text
}
