package commands

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/consoleproxy"
	"github.com/conclave-kv/conclave/internal/client/contexts"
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
		Action: runConsole,
	}
}

func runConsole(c *cli.Context) error {
	if err := session.NoArgs(c); err != nil {
		return err
	}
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
	proxy, err := consoleproxy.Start(ctx, consoleproxy.Options{Cluster: s.Options, Port: c.Int("port"), Context: s.Settings.Name, Flags: flagsToCopy(s)})
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("--port %d is already in use: choose another port, or omit --port to select a free one", c.Int("port"))
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(c.App.ErrWriter, "Serving the console for %s. Press Ctrl-C to stop.\nThis link works once:\n", s.Settings.Location())
	if err := printLink(s, proxy.Link()); err != nil {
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

func printLink(s *session.Session, link string) error {
	return s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { _, err := fmt.Fprintln(w, link); return err },
		Value: map[string]string{"url": link},
	})
}

// flagsToCopy returns the flags with which another shell reaches the same cluster, without a password.
func flagsToCopy(s *session.Session) string {
	flags := session.FlagSettings(s.CLI)
	if flags.User != "" && s.Auth != nil {
		flags.User = s.Auth.Username
	}
	var words []string
	if s.Settings.Name != "" {
		words = append(words, "--context", s.Settings.Name)
	}
	for _, f := range settingsOf(flags) {
		if f.isFile {
			if abs, err := filepath.Abs(f.value); err == nil {
				f.value = abs
			}
		}
		words = append(words, "--"+f.flag, term.ShellQuote(f.value))
	}
	return strings.Join(words, " ")
}

// setting is one value of a context, with the flag that it stands for.
type setting struct {
	flag, value string
	isFile      bool
}

// settingsOf returns the values that are set.
func settingsOf(c contexts.Context) []setting {
	return slices.DeleteFunc([]setting{
		{"endpoints", strings.Join(c.Endpoints, ","), false},
		{"discovery-dns", c.DiscoveryDNS, false},
		{"discovery-srv", c.DiscoverySRV, false},
		{"discovery-srv-name", c.DiscoverySRVName, false},
		{"discovery-srv-server", c.DiscoverySRVServer, false},
		{"cacert", c.CACert, true},
		{"cert", c.Cert, true},
		{"key", c.Key, true},
		{"key-passphrase-file", c.KeyPassphraseFile, true},
		{"user", c.User, false},
	}, func(s setting) bool { return s.value == "" })
}
