package commands

import (
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// The defaults of `conclave discovery serve`. The port is that of etcd's service.
const (
	discoveryURL  = "http://localhost:8087"
	discoveryFile = "conclave-discovery.db"
)

func discoveryCommand() *cli.Command {
	return &cli.Command{
		Name:  "discovery",
		Usage: "Run a discovery service for bootstrapping clusters",
		Subcommands: []*cli.Command{{
			Name:  "serve",
			Usage: "Serve a discovery service compatible with discovery.etcd.io",
			Description: "Request a discovery URL for the cluster size, and start each member with that URL:\n" +
				"  curl 'http://HOST:8087/new?size=3'\n" +
				"  conclave --discovery URL\n" +
				"Without a cluster secret, each member also needs --name and its URLs.\n" +
				"etcd 3.6 and earlier can also use it. A running member provides the same service with --enable-discovery.",
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "listen-discovery-urls", Value: discoveryURL, Usage: "URLs to listen on; use http://0.0.0.0:8087 to serve other hosts"},
				&cli.StringFlag{Name: "data-file", Value: discoveryFile, Usage: "file that stores the tokens; created if missing"},
				&cli.DurationFlag{Name: "discovery-token-ttl", Value: discovery.DefaultTokenTTL, Usage: "lifetime of a token"},
				&cli.StringFlag{Name: "cert-file", Usage: "TLS certificate file for https URLs"},
				&cli.StringFlag{Name: "key-file", Usage: "private key file for --cert-file"},
			},
			Action: session.WithoutArgs(runDiscoveryServe),
		}},
	}
}

func runDiscoveryServe(c *cli.Context) error {
	if ttl := c.Duration("discovery-token-ttl"); ttl < time.Minute {
		return exit.Failf(exit.BadArgs, "--discovery-token-ttl %s is less than the minimum of 1m; specify a lifetime such as 168h", ttl)
	}
	urls, err := daemon.ParseURLs(c.String("listen-discovery-urls"))
	if err != nil {
		return exit.Failf(exit.BadArgs, "--listen-discovery-urls: %w", err)
	}

	log, logOutput, err := openLog(c)
	if err != nil {
		return err
	}
	defer logOutput.Close() //nolint:errcheck // there is nowhere to log it

	files, err := filetls.New(filetls.Options{
		Client: filetls.Port{CertFile: c.String("cert-file"), KeyFile: c.String("key-file")}, Passphrases: session.Passphrases(c), Log: log,
	})
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	o := discoveryService{URLs: urls, TLS: files.ClientServer(), DataFile: c.String("data-file"), TokenTTL: c.Duration("discovery-token-ttl"), Log: log}
	for _, u := range urls {
		switch {
		case u.Scheme != "http" && u.Scheme != "https":
			return exit.Failf(exit.BadArgs, "--listen-discovery-urls %s: use http://HOST:PORT or https://HOST:PORT", u.String())
		case u.Scheme == "https" && o.TLS == nil:
			return exit.Failf(exit.BadArgs, "--listen-discovery-urls %s requires --cert-file and --key-file", u.String())
		}
	}

	ctx, stop := session.Interruptible(c)
	defer stop()
	return serveDiscovery(ctx, o)
}
