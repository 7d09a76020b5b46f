package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/client/consoleproxy"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Defaults and limits of `conclave dev`.
const (
	devDefaultDir     = "conclave-dev"
	devDefaultMembers = 3
	devMaxMembers     = 7
	devDefaultTimeout = time.Minute
)

// Command is conclave dev.
func Command() *cli.Command {
	return &cli.Command{
		Name:  "dev",
		Usage: "Run a local cluster for development and testing",
		Description: "Starts a DNS server for " + devDomain + " on loopback, and members that discover each other through it,\n" +
			"form a cluster over mutual TLS, and keep their data in --dir across restarts. Saves the context dev without\n" +
			"making it current, prints a link to the console, and writes the file env with variables for conclave and etcdctl.\n" +
			"Each member keeps up to 30 MiB of audit log, for conclave audit search.\n" +
			"Press Ctrl-C to stop the cluster, and again to kill the remaining members.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "dir", Value: devDefaultDir, Usage: "cluster directory; created if missing"},
			&cli.IntFlag{Name: "members", Value: devDefaultMembers, Usage: "number of members of a new cluster, 1 to 7, preferably odd"},
			&cli.BoolFlag{Name: "reset", Usage: "delete the cluster in --dir and start a new one"},
			&cli.DurationFlag{Name: "timeout", Value: devDefaultTimeout, Usage: "how long to wait for the members to become healthy"},
		},
		Action: runDev,
	}
}

// dev is one run of `conclave dev`.
type dev struct {
	dir     devDir
	members int // --members; 0 if it is not set
	reset   bool
	timeout time.Duration
	out     *devOut
	json    io.Writer // for --write-out json; otherwise nil

	// Set by the steps of run, in this order.
	lock    *durable.DirLock
	state   devState
	fresh   bool // the directory holds no cluster yet
	secret  *vault.Secret
	dns     *dnssrv.Server
	cluster *devCluster
	clients []*clientv3.Client // one for each member, with the client certificate of the env file
	context string             // its name; empty if it could not be saved
	console *consoleproxy.Proxy
}

func runDev(c *cli.Context) error {
	d := &dev{reset: c.Bool("reset"), timeout: c.Duration("timeout"), out: &devOut{w: c.App.Writer}}
	if c.NArg() != 0 {
		return exit.Failf(exit.BadArgs, "dev command accepts no arguments, only flags: %q", c.Args().First())
	}
	if c.IsSet("members") {
		d.members = c.Int("members")
		if d.members < 1 || d.members > devMaxMembers {
			return exit.Failf(exit.BadArgs, "--members %d: must be from 1 to %d, preferably odd", d.members, devMaxMembers)
		}
	}
	if d.timeout <= 0 {
		return exit.Failf(exit.BadArgs, "--timeout %s: must be a positive duration, such as 60s", d.timeout)
	}
	if c.String("dir") == "" {
		return exit.Failf(exit.BadArgs, "--dir is empty: specify a directory, or omit the flag to use ./%s", devDefaultDir)
	}

	dir, err := filepath.Abs(c.String("dir"))
	if err != nil {
		return exit.Failf(exit.BadArgs, "--dir %q: %w", c.String("dir"), err)
	}
	d.dir = devDir(dir)
	if c.String("write-out") == "json" {
		d.json = c.App.Writer
		d.out.w = c.App.ErrWriter
	}

	cmdline.SetClientLog(c)
	interrupt := catchInterrupts(c.Context)
	defer interrupt.release()
	return d.run(interrupt)
}

// run starts everything, waits for an interrupt, and stops everything in
// reverse order, even after an error. It returns nil after an interrupt.
func (d *dev) run(interrupt *devInterrupt) (err error) {
	defer func() { err = errors.Join(err, d.close(interrupt)) }()
	for _, step := range []func(context.Context) error{
		d.openDir, d.choosePorts, d.prepare, d.startDNS, d.startMembers, d.awaitHealthy, d.register, d.startConsole, d.show,
	} {
		if err := step(interrupt.ctx); err != nil {
			if interrupt.ctx.Err() != nil {
				return nil // the step failed because of the interrupt
			}
			return err
		}
	}

	select {
	case <-interrupt.ctx.Done():
		return nil
	case <-d.cluster.allFailed:
		return errors.New("all members have exited; see their logs")
	}
}

// close stops what run started.
func (d *dev) close(interrupt *devInterrupt) (err error) {
	if d.console != nil {
		err = d.console.Close()
	}
	if d.cluster != nil {
		d.cluster.stop(d.stopOrder(), interrupt.force)
	}
	for _, client := range d.clients {
		_ = client.Close() // the members are gone
	}
	if d.dns != nil {
		err = errors.Join(err, d.dns.Close())
	}
	if d.lock != nil {
		err = errors.Join(err, d.lock.Unlock(), d.dir.removeIfEmpty())
	}

	if d.cluster != nil {
		d.out.line("stopped", "data is kept in %s: run the same command to resume, or add --reset to start from scratch", d.dir)
	}
	return err
}

// startDNS serves the zone in which the members look for each other.
func (d *dev) startDNS(context.Context) error {
	server, err := dnssrv.NewServer(devDomain, d.state.records(), zerolog.Nop()) // dev itself prints what it would log
	if err != nil {
		return err
	}
	if err := server.Start(d.state.dnsAddr()); err != nil {
		return err
	}
	d.dns = server
	return nil
}

// startMembers starts a process for each member.
func (d *dev) startMembers(context.Context) error {
	d.cluster = newDevCluster(d.out)
	for _, m := range d.state.Members {
		if err := os.MkdirAll(d.dir.auditDir(m.Name), 0o700); err != nil {
			return fmt.Errorf("start %s: %w", m.Name, err)
		}
		if err := d.cluster.start(m.Name, d.dir, d.state.arguments(d.dir, m)); err != nil {
			return fmt.Errorf("start %s: %w", m.Name, err)
		}
	}
	return nil
}
