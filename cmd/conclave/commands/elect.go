package commands

import (
	"context"
	"errors"
	"os"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/keepalive"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// electTTL is the TTL of a candidate's lease in seconds, as in etcdctl.
const electTTL = 60

func electCommand() *cli.Command {
	return &cli.Command{
		Name:      "elect",
		Usage:     "Campaign in or observe a leader election",
		ArgsUsage: "<election-name> [proposal]",
		Description: "With a proposal, waits to be elected, prints its key and the proposal, and leads until\n" +
			"SIGINT or SIGTERM. With -l, prints the current leader and each change of leader or proposal.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "listen", Aliases: []string{"l"}, Usage: "observe the election without campaigning"},
		},
		Action: runElect,
	}
}

func runElect(c *cli.Context) error {
	listen := c.Bool("listen")
	switch {
	case c.NArg() == 0, c.NArg() > 2:
		return exit.Failf(exit.BadArgs, "elect takes one election name argument and an optional proposal argument")
	case c.NArg() == 1 && !listen:
		return exit.Failf(exit.BadArgs, "no proposal argument but -l not set")
	case c.NArg() == 2 && listen:
		return exit.Failf(exit.BadArgs, "proposal given but -l is set")
	}

	return withLeaseOptions(c, electTTL, func(s *session.Session, o keepalive.Options) error {
		lease, err := keepalive.Grant(c.Context, o)
		if err != nil {
			return err
		}

		signals := catchSignals()
		name := c.Args().First()
		if listen {
			err = observe(c.Context, s, o.Client, name, signals)
		} else {
			err = campaign(s, lease, name, c.Args().Get(1), signals)
		}
		return releaseLease(c, lease, err, listen, nil) // revoking the lease resigns; a listener has nothing to resign
	})
}

// observe prints leaders until a signal. As in etcdctl, an observer has a lease but does not use
// it, so observe continues if it is lost.
func observe(ctx context.Context, s *session.Session, client *clientv3.Client, name string, signals <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders := keepalive.Observe(ctx, client, name)
	for {
		select {
		case leader, ok := <-leaders:
			if !ok {
				return errors.New("elect: observer lost")
			}
			if err := s.Print.Get(leader); err != nil {
				return err
			}
		case <-signals:
			return nil
		}
	}
}

// campaign waits to be elected, and leads until a signal.
func campaign(s *session.Session, lease *keepalive.Lease, name, proposal string, signals <-chan os.Signal) error {
	expired := errors.New("elect: session expired")
	var turn keepalive.Turn
	err := lease.Await(signals, expired, func(ctx context.Context) (err error) {
		turn, err = lease.Acquire(ctx, name, proposal)
		return err
	})
	if err != nil {
		return err
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	resp, err := lease.Session.Client().Get(ctx, turn.Key)
	if err != nil {
		return err
	}
	if err := s.Print.Get(resp); err != nil {
		return err
	}

	select {
	case <-signals:
		return nil
	case <-lease.Lost():
		return expired
	}
}
