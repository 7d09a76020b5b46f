package keys

import (
	"context"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/duration"
)

func leaseCommand() *cli.Command {
	return &cli.Command{
		Name:  "lease",
		Usage: "Manage leases",
		Subcommands: []*cli.Command{
			{Name: "grant", Usage: "Create a lease", ArgsUsage: "<ttl>", Action: session.Args(1, "lease grant command needs TTL argument", runLeaseGrant),
				Description: "The TTL is in seconds, or a duration such as 5m. The server raises a TTL that is shorter than a leader election."},
			{Name: "revoke", Usage: "Revoke a lease", ArgsUsage: "<leaseID>", Action: withLease("lease revoke command needs 1 argument", runLeaseRevoke),
				Description: "The keys that are attached to the lease are deleted."},
			{Name: "timetolive", Usage: "Show the remaining TTL of a lease", ArgsUsage: "<leaseID>", Action: withLease("lease timetolive command needs lease ID as argument", runLeaseTimeToLive),
				Flags: []cli.Flag{&cli.BoolFlag{Name: "keys", Usage: "list the keys attached to the lease"}}},
			{Name: "list", Usage: "List all active leases", Action: runLeaseList},
			{Name: "keep-alive", Usage: "Keep a lease alive", ArgsUsage: "<leaseID>", Action: withLease("lease keep-alive command needs lease ID as argument", runLeaseKeepAlive),
				Flags: []cli.Flag{&cli.BoolFlag{Name: "once", Usage: "renew the lease once and exit"}}},
		},
	}
}

// errLeaseExpired is returned after printing that a lease has expired. It has the exit code of lease
// keep-alive --once. etcdctl exits with 0 here, which scripts mistake for a live lease.
var errLeaseExpired = exit.With(exit.BadConnection, exit.ErrSilent)

// withLease returns the action of a command whose only argument is a lease ID. usage is the error
// for another number of arguments.
func withLease(usage string, do func(context.Context, *session.Session, *clientv3.Client, clientv3.LeaseID) error) cli.ActionFunc {
	return session.Args(1, usage, func(c *cli.Context) error {
		id, err := strconv.ParseInt(c.Args().First(), 16, 64)
		if err != nil {
			return exit.Failf(exit.BadArgs, "bad lease ID arg (%w), expecting ID in Hex", err)
		}
		return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
			return do(ctx, s, cl, clientv3.LeaseID(id))
		})
	})
}

func runLeaseGrant(c *cli.Context) error {
	ttl, err := strconv.ParseInt(c.Args().First(), 10, 64)
	if err != nil && cmdline.Strict(c.App) {
		return exit.Failf(exit.BadArgs, "bad TTL (%w)", err)
	}
	if err != nil {
		var ok bool
		if ttl, ok = duration.Seconds(c.Args().First()); !ok {
			return exit.Failf(exit.BadArgs, "bad TTL %q: use a number of seconds or a duration, such as 60, 5m or 30d", c.Args().First())
		}
	}
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := cl.Grant(ctx, ttl)
		if err != nil {
			return fmt.Errorf("failed to grant lease (%w)", err)
		}
		return s.Print.LeaseGrant(resp)
	})
}

func runLeaseRevoke(ctx context.Context, s *session.Session, cl *clientv3.Client, id clientv3.LeaseID) error {
	resp, err := cl.Revoke(ctx, id)
	if err != nil {
		return fmt.Errorf("failed to revoke lease (%w)", err)
	}
	return s.Print.LeaseRevoke(id, resp)
}

func runLeaseTimeToLive(ctx context.Context, s *session.Session, cl *clientv3.Client, id clientv3.LeaseID) error {
	var opts []clientv3.LeaseOption
	if s.CLI.Bool("keys") {
		opts = append(opts, clientv3.WithAttachedKeys())
	}
	resp, err := cl.TimeToLive(ctx, id, opts...)
	if err != nil {
		return exit.With(exit.BadConnection, err)
	}
	if err := s.Print.LeaseTimeToLive(resp, s.CLI.Bool("keys")); err != nil || resp.TTL >= 0 {
		return err
	}
	return errLeaseExpired
}

func runLeaseList(c *cli.Context) error {
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := cl.Leases(ctx)
		if err != nil {
			return exit.With(exit.BadConnection, err)
		}
		if s.Tabular() {
			return s.Print.Report(leaseTable(ctx, cl, resp.Leases))
		}
		return s.Print.Leases(resp)
	})
}

func runLeaseKeepAlive(ctx context.Context, s *session.Session, cl *clientv3.Client, id clientv3.LeaseID) error {
	if !s.CLI.Bool("once") {
		return keepAlive(s.CLI.Context, s, cl, id)
	}
	resp, err := cl.KeepAliveOnce(ctx, id)
	if err != nil {
		return exit.With(exit.BadConnection, err)
	}
	return s.Print.LeaseKeepAlive(resp)
}

// keepAlive renews a lease and prints each response, until the lease expires or is revoked.
func keepAlive(ctx context.Context, s *session.Session, cl *clientv3.Client, id clientv3.LeaseID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for alive := true; alive; {
		responses, err := cl.KeepAlive(ctx, id)
		if err != nil {
			return exit.With(exit.BadConnection, err)
		}
		for resp := range responses {
			if err := s.Print.LeaseKeepAlive(resp); err != nil {
				return err
			}
		}

		// The channel also closes if the server has not responded for a while.
		if alive, err = leaseAlive(s, cl, id); err != nil {
			return exit.Failf(exit.BadConnection, "cannot renew lease %016x: %w", id, err)
		}
	}

	if !printing.IsSimple(s.Print) {
		return exit.Failf(exit.BadConnection, "lease %016x expired or revoked", id)
	}
	fmt.Fprintf(s.CLI.App.Writer, "lease %016x expired or revoked.\n", id)
	return errLeaseExpired
}

func leaseAlive(s *session.Session, cl *clientv3.Client, id clientv3.LeaseID) (bool, error) {
	ctx, cancel := s.Timeout()
	defer cancel()
	resp, err := cl.TimeToLive(ctx, id)
	return err == nil && resp.TTL > 0, err
}
