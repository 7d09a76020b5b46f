package diagnosis

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func debugWatchesCommand() *cli.Command {
	return &cli.Command{
		Name:  "watches",
		Usage: "List watches whose clients are lagging",
		Description: "Each endpoint lists up to 500 of its own watches, sorted by lag, largest first.\n" +
			"If authentication is enabled, this command requires the root role or the right operate.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "cluster", Usage: "use all endpoints from the cluster member list"},
			&cli.BoolFlag{Name: "all", Usage: "also list watches that are not lagging"},
		},
		Action: runDebugWatches,
	}
}

// runDebugWatches queries all endpoints concurrently. The exit code is 1 if any does not respond.
func runDebugWatches(c *cli.Context) error {
	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}
	reports := mapParallel(targets, func(ep string) printing.WatchAnswer { return watchReport(s, ep, c.Bool("all")) })
	if err := s.Print.WatchReports(reports); err != nil {
		return err
	}
	if slices.ContainsFunc(reports, func(a printing.WatchAnswer) bool { return a.Error != "" }) {
		return exit.ErrSilent
	}
	return nil
}

func watchReport(s *session.Session, endpoint string, all bool) printing.WatchAnswer {
	r, err := fetchReport(s, endpoint, func(ctx context.Context, c conclavepb.DebugClient) (*conclavepb.WatchesReport, error) {
		return c.Watches(ctx, &conclavepb.WatchesReportRequest{All: all})
	})
	if err != nil {
		text, _ := describeFailure(err)
		return printing.WatchAnswer{Endpoint: endpoint, Error: text}
	}
	return printing.WatchAnswer{Endpoint: endpoint, Report: r}
}
