package commands

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/consoleproxy"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func consoleCommand() *cli.Command {
	return &cli.Command{
		Name:  "console",
		Usage: "Open the web console in a browser",
		Description: "Serves the console on 127.0.0.1 until you press Ctrl-C, and forwards its requests to the cluster with your\n" +
			"credentials. The printed link works once, and signs in one browser. Members do not need --enable-console.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "port", Usage: "port on 127.0.0.1 (0 selects a free one)"},
			&cli.BoolFlag{Name: "no-browser", Usage: "only print the link"},
		},
		Action: session.WithoutArgs(runConsole),
	}
}

func runConsole(c *cli.Context) error {
	if port := c.Int("port"); port < 0 || port > 65535 {
		return exit.Failf(exit.BadArgs, "--port %d: must be from 0 to 65535", port)
	}

	s, err := session.New(c)
	if err != nil {
		return err
	}
	// Connection and login errors are explained better here than in the browser.
	if err := s.Do(func(cl *clientv3.Client) error { return s.AwaitConnection(c.Context, cl) }); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	proxy, err := consoleproxy.Start(ctx, consoleproxy.Options{
		Cluster: s.Options, Port: c.Int("port"), Context: s.Settings.Name, Flags: term.ShellJoin(s.ConnectionFlags(true)),
		Notef: log.New(c.App.ErrWriter, "", 0).Printf,
	})
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("--port %d is already in use: choose another port, or omit --port to select a free one", c.Int("port"))
	}
	if err != nil {
		return err
	}

	fmt.Fprintf(c.App.ErrWriter, "Serving the console for %s. Press Ctrl-C to stop.\nThis link works once:\n", s.Settings.Location())
	link := proxy.Link()
	if err := s.Print.Report(printing.Report{Text: printing.Plain(link + "\n"), Value: session.Fields{"url": link}}); err != nil {
		_ = proxy.Close() // the first error matters
		return err
	}

	if !c.Bool("no-browser") {
		if err := proxy.OpenBrowser(); err != nil {
			fmt.Fprintf(c.App.ErrWriter, "Cannot open a browser (%v); open the link yourself.\n", err)
		}
	}

	<-ctx.Done()
	return proxy.Close()
}
