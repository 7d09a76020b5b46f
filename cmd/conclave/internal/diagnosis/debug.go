package diagnosis

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func debugCommand() *cli.Command {
	return &cli.Command{
		Name:  "debug",
		Usage: "Inspect members to debug a stuck cluster",
		Subcommands: []*cli.Command{{
			Name:  "raft",
			Usage: "Show each member's raft state, log and peers",
			Description: "Each member reports its own view, even without a quorum or before it serves clients.\n" +
				"Use --data-dir to inspect a stopped member; the directory is not modified.",
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "cluster", Usage: "use all endpoints from the cluster member list"},
				&cli.StringFlag{Name: "data-dir", Usage: "inspect this data directory of a stopped member instead of querying endpoints"},
				&cli.StringFlag{Name: "wal-dir", Usage: "WAL directory of that member, if it is outside --data-dir"},
			},
			Action: runDebugRaft,
		}, debugWatchesCommand()},
	}
}

// runDebugRaft queries all endpoints concurrently. The exit code is 1 if any does not respond.
func runDebugRaft(c *cli.Context) error {
	if dir := c.String("data-dir"); dir != "" {
		s, err := session.NewLocal(c)
		if err != nil {
			return err
		}
		return inspectDataDir(s, dir, c.String("wal-dir"))
	}
	if c.String("wal-dir") != "" {
		return exit.Failf(exit.BadArgs, "--wal-dir requires --data-dir")
	}

	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}

	reports := mapParallel(targets, func(ep string) printing.RaftAnswer { return raftReport(s, ep) })
	if err := s.Print.RaftReports(reports); err != nil {
		return err
	}
	compareReports(s, reports)
	if slices.ContainsFunc(reports, func(a printing.RaftAnswer) bool { return a.Error != "" }) {
		return exit.ErrSilent
	}
	return nil
}

// compareReports warns about problems that show only across several members' reports.
func compareReports(s *session.Session, reports []printing.RaftAnswer) {
	var members []doctor.Member
	for _, a := range reports {
		members = append(members, doctor.Member{At: a.Endpoint, Raft: a.Report, Err: a.Error})
	}
	queried := func(context.Context) []doctor.Member { return members }
	for _, r := range doctor.Run(s.CLI.Context, doctor.Debug, doctor.Patient{Members: queried}) {
		for _, problem := range r.Problems {
			session.Warn(s.CLI, problem)
		}
	}
}

// inspectDataDir prints the report of a stopped member.
func inspectDataDir(s *session.Session, dir, walDir string) error {
	if s.CLI.Bool("cluster") {
		return exit.Failf(exit.BadArgs, "--data-dir (for a stopped member) and --cluster (for running members) are mutually exclusive")
	}
	r, err := datadir.Inspect(dir, walDir)
	if err != nil {
		return err
	}
	return s.Print.RaftReports([]printing.RaftAnswer{{Endpoint: dir, Report: r}})
}

func raftReport(s *session.Session, endpoint string) printing.RaftAnswer {
	r, err := fetchReport(s, endpoint, func(ctx context.Context, c conclavepb.DebugClient) (*conclavepb.RaftReport, error) {
		return c.Raft(ctx, &conclavepb.RaftReportRequest{})
	})
	if err != nil {
		text, advised := describeFailure(err)
		if repair := repairProgress(s, endpoint, err); repair != "" {
			text = repair
			advised = true
		}
		return printing.RaftAnswer{Endpoint: endpoint, Error: text, Advised: advised}
	}
	return printing.RaftAnswer{Endpoint: endpoint, Report: r}
}

// describeFailure returns the text to show in place of a report, and whether it includes a hint.
func describeFailure(err error) (text string, advised bool) {
	if u, ok := errors.AsType[*client.UnreachableError](err); ok {
		return u.Error(), u.Hint != ""
	}
	switch status.Code(err) {
	case codes.Unimplemented:
		return "the endpoint does not support this report: it is not conclave", false
	case codes.Unavailable:
		return status.Convert(err).Message(), false
	}
	return err.Error(), false
}

// fetchReport calls the Debug service of one endpoint.
func fetchReport[T any](s *session.Session, endpoint string, call func(context.Context, conclavepb.DebugClient) (T, error)) (zero T, err error) {
	cfg, err := s.Config([]string{endpoint})
	if err != nil {
		return zero, err
	}
	cl, monitor, err := s.Open(cfg, reportDialer(s, cfg, endpoint))
	if err != nil {
		return zero, err
	}
	defer cl.Close() //nolint:errcheck // no further requests

	ctx, cancel := s.Timeout()
	defer cancel()
	r, err := call(ctx, conclavepb.NewDebugClient(cl.ActiveConnection()))
	if rejection := monitor.Rejection(); status.Code(err) == codes.Unavailable && rejection != nil {
		return zero, rejection
	}
	return r, err
}

// A member accepts report-only connections before it is ready. They are marked by an ALPN protocol
// with TLS, and by a preface without it.
const (
	reportProtocol = "conclave-debug/1"
	reportPreface  = "DEBUG * CONCLAVE/1.0\r\n\r\n"
)

// reportDialer prepares cfg for a report-only connection, and returns its dialer.
func reportDialer(s *session.Session, cfg *clientv3.Config, endpoint string) client.DialFunc {
	if cfg.TLS == nil && strings.HasPrefix(endpoint, "https://") { // verify with the system's CAs
		cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if cfg.TLS != nil && !strings.HasPrefix(endpoint, "http://") {
		cfg.TLS.NextProtos = []string{reportProtocol}
		return s.Dial
	}

	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := s.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte(reportPreface)); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}
