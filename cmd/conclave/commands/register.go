package commands

import (
	"context"
	"fmt"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/keepalive"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

const registerDescription = `Puts the key with a lease, and keeps the lease alive while the command runs or,
without a command, until SIGINT or SIGTERM. The key is then deleted. If this
process or its host fails, the key expires after --ttl.

The command starts once the key exists. Signals are forwarded to it, and conclave
exits with its exit code. Put the command's flags, or a value that begins with '-',
after --: register -- KEY -1.

If the lease is lost, for example after an outage longer than --ttl, or if the key
is deleted, conclave prints a warning and registers the key again; the command keeps
running. If another client overwrites the key, conclave waits until it is free.

It is an error if the key already exists. --replace overwrites it; use that for a
service that restarts after a crash before its previous registration has expired.`

func registerCommand() *cli.Command {
	return &cli.Command{
		Name:        "register",
		Usage:       "Keep a key registered while a command runs",
		ArgsUsage:   "<key> <value> [exec-command arg1 arg2 ...]",
		Description: registerDescription,
		Flags: []cli.Flag{
			ttlFlag("time after which the key of a failed process expires"),
			&cli.BoolFlag{Name: "replace", Usage: "overwrite the key if it already exists"},
		},
		Action: runRegister,
	}
}

func runRegister(c *cli.Context) error {
	if c.NArg() < 2 {
		return exit.Failf(exit.BadArgs, "register command needs a key, a value, and an optional command to execute")
	}
	ttl, err := ttlSeconds(c)
	if err != nil {
		return err
	}

	return withLeaseOptions(c, ttl, func(_ *session.Session, o keepalive.Options) error {
		r := &keepalive.Registration{Options: o, Key: c.Args().Get(0), Value: c.Args().Get(1), Replace: c.Bool("replace"), Stderr: c.App.ErrWriter}
		if err := r.Register(c.Context); err != nil {
			return err
		}

		signals := catchSignals()
		child := c.NArg() > 2
		if !child {
			// The key must still be released if printing fails; the output stream records the failure.
			_ = session.PrintResult(c, r.String()+"\n", session.Fields{"key": r.Key, "lease_id": fmt.Sprintf("%016x", r.Lease().ID), "ttl_seconds": r.Lease().TTL})
		}

		ctx, cancel := context.WithCancel(c.Context)
		var maintaining sync.WaitGroup
		maintaining.Go(func() { r.Maintain(ctx) })

		var err error
		if child {
			err = session.RunChild(c, c.Args().Slice()[2:], signals, nil)
		} else {
			<-signals
		}

		cancel()
		maintaining.Wait()
		return releaseLease(c, r.Lease(), err, child, nil) // a lost lease has deleted the key too
	})
}
