package commands

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/proxy"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// proxyAddress is the default listen address of the gateway and the gRPC proxy.
const proxyAddress = "127.0.0.1:23790"

func gatewayCommand() *cli.Command {
	return &cli.Command{
		Name:  "gateway",
		Usage: "Run a TCP proxy that gives clients one address for all members",
		Subcommands: []*cli.Command{{
			Name:  "start",
			Usage: "Start the gateway",
			Description: "The gateway does not terminate TLS, so the members' certificates must be valid for the name that clients use\n" +
				"for the gateway. An unreachable endpoint is skipped for --retry-delay. Endpoints of different clusters are rejected;\n" +
				"--cacert, --cert, --key and --user are used only for that check.",
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "listen-addr", Value: proxyAddress, Usage: "listen address"},
				&cli.DurationFlag{Name: "retry-delay", Value: time.Minute, Usage: "delay before a failed endpoint is retried"},
				&cli.BoolFlag{Name: "insecure-discovery", Usage: "accept plaintext endpoints from DNS, and skip verification of TLS endpoints"},
				&cli.StringFlag{Name: "trusted-ca-file", Usage: "CA bundle to verify endpoints before connections are forwarded to them"},
			},
			Action: runGateway,
		}},
	}
}

func runGateway(c *cli.Context) error {
	if c.Duration("retry-delay") <= 0 {
		return exit.Failf(exit.BadArgs, "invalid --retry-delay %v: expected a positive duration, such as 1m", c.Duration("retry-delay"))
	}
	return runProxy(c, "gateway", func(ctx context.Context, o proxy.Options) error {
		verify, err := gatewayTLS(c, o.Log)
		if err != nil {
			return err
		}
		return proxy.RunGateway(ctx, proxy.GatewayOptions{Options: o, RetryDelay: c.Duration("retry-delay"), VerifyTLS: verify})
	})
}

// runProxy calls run with the options that both proxies have, until a signal stops it.
func runProxy(c *cli.Context, command string, run func(context.Context, proxy.Options) error) error {
	if c.NArg() > 0 {
		return exit.Failf(exit.BadArgs, "%s start takes no arguments, got %q; specify the members with --endpoints", command, c.Args().First())
	}

	s, err := session.New(c)
	if err != nil {
		return err
	}
	log, out, err := openLog(c)
	if err != nil {
		return err
	}
	defer out.Close()

	o := proxy.Options{Cluster: s.Options, ListenAddr: c.String("listen-addr"), Log: log, Ready: func() { notifyReady(log) }}
	return untilStopped(c, func(ctx context.Context) error { return run(ctx, o) })
}

// openLog returns the log of a command that serves, which is its only output. The caller closes out.
func openLog(c *cli.Context) (log zerolog.Logger, out io.Closer, err error) {
	format := logging.JSON
	if c.App.Name == cmdline.Conclave && !session.WantsJSON(c) {
		format = logging.DefaultFormat(nil)
	}
	lines, err := logging.Open(nil, nil)
	if err != nil {
		return log, nil, err
	}
	return logging.New(zerolog.InfoLevel, format, lines), lines, nil
}

// gatewayTLS returns the configuration that verifies endpoints, or nil for no verification.
// Endpoints from DNS need a certificate for the domain, and others one for their own host.
func gatewayTLS(c *cli.Context, log zerolog.Logger) (*tls.Config, error) {
	domain := c.String("discovery-srv")
	caFile := c.String("trusted-ca-file")
	if domain == "" {
		name, _, _ := strings.Cut(c.String("discovery-dns"), ":")
		domain = strings.TrimSuffix(name, ".")
	}

	if c.Bool("insecure-discovery") {
		if domain == "" {
			log.Warn().Msg("--insecure-discovery has no effect without --discovery-srv or --discovery-dns")
		} else if caFile != "" {
			log.Warn().Msg("--trusted-ca-file has no effect with --insecure-discovery: endpoints are not verified")
			return nil, nil
		}
	}
	if caFile == "" && (domain == "" || c.Bool("insecure-discovery")) {
		return nil, nil
	}

	conf, err := filetls.ClientFiles{CACert: caFile, ServerName: domain}.Config()
	if err != nil {
		return nil, exit.With(exit.BadArgs, errors.New(strings.ReplaceAll(err.Error(), "--cacert", "--trusted-ca-file")))
	}
	if conf == nil {
		conf = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: domain}
	}
	return conf, nil
}
