package diagnosis

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// statusTimeout is the default --command-timeout of status. A member waits up to host.ReportTimeout for
// the others, and the link to that member may be slow too.
const statusTimeout = host.ReportTimeout + 2*time.Second

// exitCodes follow the convention of monitoring plugins.
var exitCodes = map[string]int{doctor.Degraded: 1, doctor.Unavailable: 2, doctor.Unknown: 3}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "Show the health of the cluster and its members",
		Description: "Any user may run this command. It needs one reachable member, and no quorum.\n" +
			"The exit code is 0 if the cluster is healthy, 1 if it is degraded, 2 if writes\n" +
			"fail, and 3 if its health is unknown. On a host that is still starting, it\n" +
			"shows what that host is waiting for.\n" +
			"With --wait, the exit code is 0 once all voters serve and have caught up, despite\n" +
			"any other problem, and 1 after the timeout.",
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "wait", Usage: "wait up to this long for all voters to serve and catch up, even if the cluster is not reachable yet"},
			&cli.BoolFlag{Name: "watch", Usage: "refresh until interrupted; on a terminal, q quits"},
			&cli.StringFlag{Name: "data-dir", Usage: "data directory of the member on this host (default: that of its configuration, or /var/lib/conclave)"},
			&cli.DurationFlag{Name: "interval", Value: 2 * time.Second, Usage: "time between refreshes with --watch"},
		},
		Action: runStatus,
	}
}

func runStatus(c *cli.Context) error {
	switch {
	case c.NArg() > 0:
		return exit.Failf(exit.BadArgs, "status takes no arguments, got %q", c.Args().First())
	case c.Duration("interval") <= 0:
		return exit.Failf(exit.BadArgs, "--interval must be greater than 0")
	case c.IsSet("wait") && c.Duration("wait") <= 0:
		return exit.Failf(exit.BadArgs, "--wait must be greater than 0, such as 2m")
	case c.IsSet("wait") && c.Bool("watch"):
		return exit.Failf(exit.BadArgs, "--wait cannot be used with --watch")
	case c.IsSet("wait"):
		return waitForVoters(c)
	}

	s, err := session.New(c)
	if err == nil {
		err = s.UseLocalMember()
	}
	if err != nil {
		return unknownHealth(err)
	}

	members := statusConnections(s)
	defer members.close()
	if c.Bool("watch") {
		return unknownHealth(watchStatus(c, members))
	}

	status, err := hostStatus(c.Context, members)
	if err != nil {
		return unknownHealth(err)
	}
	if err := reportStatus(members, status); err != nil {
		return err
	}
	return healthError(status.GetHealth())
}

// statusConnections prepares a session for status.
func statusConnections(s *session.Session) *connections {
	if !s.CLI.IsSet("command-timeout") {
		s.CommandTimeout = statusTimeout
	}
	s.Expiring = client.NewExpiringCerts(s.TLS)
	return newConnections(s)
}

// reportStatus prints a status, and the warnings about this client.
func reportStatus(s *connections, status *conclavepb.ClusterStatus) error {
	if err := s.Print.Report(statusReport(status, s)); err != nil {
		return unknownHealth(err)
	}

	if denial := statusDenial(s, status); denial != nil && !s.OnTerminal() { // the screen begins with it
		session.PrintProblem(s.CLI.App.ErrWriter, s.CLI.App, "Warning: ", *denial)
	}
	s.WarnExpiring(s.Endpoints)
	return nil
}

// hostStatus is queryStatus, with what this host is waiting for if no leader was found.
func hostStatus(ctx context.Context, s *connections) (*conclavepb.ClusterStatus, error) {
	status, err := queryStatus(ctx, s)
	if err != nil || status.GetLeaderId() != "" {
		return status, err
	}
	if waiting := session.LocalWaitReason(s.CLI); waiting != "" {
		addWaiting(status, waiting)
	}
	return status, nil
}

// addWaiting explains a status with what this host is waiting for.
func addWaiting(status *conclavepb.ClusterStatus, waiting string) {
	reason := health.HostWaiting.Text("this host is " + waiting).Reason("")
	reason.Health = status.GetHealth()
	status.Reasons = slices.Insert(status.GetReasons(), 0, reason)
}

// watchStatus prints the status repeatedly. On a terminal, it replaces the screen and quits on q.
func watchStatus(c *cli.Context, s *connections) error {
	ctx := c.Context
	if s.OnTerminal() {
		var restore func()
		ctx, restore = term.UntilQuit(ctx, c.App.Reader)
		defer restore()
	}

	for {
		status, err := hostStatus(ctx, s)
		if err != nil || ctx.Err() != nil {
			return err
		}

		if s.OnTerminal() {
			term.Clear(c.App.Writer)
		}
		if err := s.Print.Report(statusReport(status, s)); err != nil {
			return err
		}
		if !wait.For(ctx, c.Duration("interval")) {
			return nil
		}
	}
}

// healthError returns the error that exits with the code for health.
func healthError(health string) error {
	if health == doctor.Healthy {
		return nil
	}
	code, known := exitCodes[health]
	if !known { // from a newer member
		code = exitCodes[doctor.Unknown]
	}
	return exit.With(code, exit.ErrSilent)
}

// unknownHealth keeps a failure of the command from exiting like a degraded cluster.
func unknownHealth(err error) error {
	if exit.Code(err) == exit.Failed {
		return exit.With(exitCodes[doctor.Unknown], err)
	}
	return err
}
