package commands

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/proxy"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/duration"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

func grpcProxyCommand() *cli.Command {
	return &cli.Command{
		Name:  "grpc-proxy",
		Usage: "Run a gRPC proxy that can terminate TLS and restrict clients to a key prefix",
		Subcommands: []*cli.Command{{
			Name:  "start",
			Usage: "Start the gRPC proxy",
			Description: "--cacert, --cert and --key apply to connections to members; --cert-file, --key-file and --trusted-ca-file apply to clients.\n" +
				"Clients log in as they would at a member. Their certificates are not forwarded, and they never act as the user of the proxy's certificate.",
			Flags:  grpcProxyFlags(),
			Action: runGRPCProxy,
		}},
	}
}

func grpcProxyFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "listen-addr", Value: proxyAddress, Usage: "listen address for gRPC, /health and /metrics"},
		&cli.StringFlag{Name: "advertise-client-url", Value: proxyAddress, Usage: "address to report in member lists; if empty, the members' own addresses are reported"},
		&cli.StringFlag{Name: "namespace", Usage: "prefix to add to all keys in requests"},
		&cli.StringFlag{Name: "resolver-prefix", Usage: "key prefix under which the proxy registers; must be the same for all proxies"},
		cmdline.CountFlag{Unit: time.Second, UintFlag: &cli.UintFlag{Name: "resolver-ttl", Usage: "TTL of the proxy's registration, in seconds or as a duration"}},
		&cli.StringFlag{Name: "metrics-addr", Usage: "additional URL for /metrics and /health, such as http://127.0.0.1:4443"},

		&cli.StringFlag{Name: "cert-file", Usage: "TLS certificate file to present to clients"},
		&cli.StringFlag{Name: "key-file", Usage: "private key file for --cert-file"},
		&cli.StringFlag{Name: "trusted-ca-file", Usage: "require client certificates signed by this CA"},
		&cli.StringFlag{Name: "client-crl-file", Usage: "revocation list for client certificates"},
		&cli.BoolFlag{Name: "auto-tls", Usage: "serve TLS with a self-signed certificate, stored in --data-dir"},
		cmdline.CountFlag{Unit: duration.Year, UintFlag: &cli.UintFlag{Name: "self-signed-cert-validity", Value: 1, Usage: "validity of the --auto-tls certificate, in years"}},
		&cli.StringFlag{Name: "data-dir", Value: "default.proxy", Usage: "directory for the --auto-tls certificate"},
		&cli.StringFlag{Name: "tls-min-version", Value: "TLS1.2", Usage: "minimum TLS version for clients: TLS1.2 or TLS1.3"},
		&cli.StringFlag{Name: "tls-max-version", Usage: "maximum TLS version for clients: TLS1.2 or TLS1.3"},
		&cli.StringSliceFlag{Name: "listen-cipher-suites", Usage: "TLS 1.2 cipher suites for clients"},

		&cli.DurationFlag{Name: "endpoints-auto-sync-interval", Usage: "interval for updating the endpoints from the member list; 0 disables it"},
		&cli.DurationFlag{Name: "dial-keepalive-time", Usage: "overrides --keepalive-time"},
		&cli.DurationFlag{Name: "dial-keepalive-timeout", Usage: "overrides --keepalive-timeout"},
		&cli.BoolFlag{Name: "permit-without-stream", Usage: "send keepalive pings to members even without active calls"},
		&cli.IntFlag{Name: "max-send-bytes", Value: 1536 << 10, Usage: "maximum request size in bytes"},
		&cli.Uint64Flag{Name: "max-concurrent-streams", Value: math.MaxUint32, Usage: "maximum number of concurrent calls on a client connection"},
		&cli.DurationFlag{Name: "grpc-keepalive-min-time", Value: 5 * time.Second, Usage: "minimum interval between a client's keepalive pings"},
		&cli.DurationFlag{Name: "grpc-keepalive-interval", Value: 2 * time.Hour, Usage: "interval between keepalive pings to clients; 0 disables them"},
		&cli.DurationFlag{Name: "grpc-keepalive-timeout", Value: 20 * time.Second, Usage: "time to wait for the response to a keepalive ping"},

		&cli.BoolFlag{Name: "enable-pprof", Hidden: true},
		&cli.BoolFlag{Name: "experimental-enable-grpc-logging", Hidden: true},
		&cli.StringFlag{Name: "experimental-leasing-prefix", Hidden: true},
		&cli.BoolFlag{Name: "experimental-serializable-ordering", Hidden: true},
	}
}

// checkProxyFlags rejects invalid flags, and warns about a misleading default.
func checkProxyFlags(c *cli.Context, log zerolog.Logger) error {
	switch prefix, ttl := c.String("resolver-prefix"), c.Int("resolver-ttl"); {
	case prefix != "" && ttl < 1:
		return exit.Failf(exit.BadArgs, "--resolver-prefix %s requires --resolver-ttl: specify the seconds after which a failed proxy's registration expires, such as 60", prefix)
	case prefix == "" && ttl > 0:
		return exit.Failf(exit.BadArgs, "--resolver-ttl %d requires --resolver-prefix: specify the prefix under which all proxies register", ttl)
	case prefix != "" && c.String("advertise-client-url") == "":
		return exit.Failf(exit.BadArgs, "--resolver-prefix %s requires --advertise-client-url: specify the address at which clients reach this proxy", prefix)
	case c.Int("max-send-bytes") < 1:
		return exit.Failf(exit.BadArgs, "invalid --max-send-bytes %d: expected a positive number", c.Int("max-send-bytes"))
	case c.Bool("experimental-serializable-ordering"):
		return exit.Failf(exit.BadArgs, "--experimental-serializable-ordering is not supported: clients that need monotonic reads should use linearizable reads, which are the default")
	}
	if !c.IsSet("advertise-client-url") && c.String("listen-addr") != proxyAddress {
		log.Warn().Msgf("clients that list the members are sent to %s, not to --listen-addr: set --advertise-client-url", proxyAddress)
	}
	return nil
}

func runGRPCProxy(c *cli.Context) error {
	return runProxy(c, "grpc-proxy", func(ctx context.Context, o proxy.Options) error {
		if err := checkProxyFlags(c, o.Log); err != nil {
			return err
		}
		tlsConfig, revoked, err := proxyTLS(c, o.Log)
		if err != nil {
			return exit.With(exit.BadArgs, err)
		}

		if d := c.Duration("dial-keepalive-time"); d > 0 {
			o.Cluster.KeepAliveTime = d
		}
		if d := c.Duration("dial-keepalive-timeout"); d > 0 {
			o.Cluster.KeepAliveTimeout = d
		}

		return proxy.RunGRPC(ctx, proxy.GRPCOptions{
			Options:              o,
			TLS:                  tlsConfig,
			Revoked:              revoked,
			MetricsAddr:          c.String("metrics-addr"),
			Namespace:            c.String("namespace"),
			AdvertiseURL:         c.String("advertise-client-url"),
			ResolverPrefix:       c.String("resolver-prefix"),
			ResolverTTL:          int64(c.Int("resolver-ttl")),
			AutoSyncInterval:     c.Duration("endpoints-auto-sync-interval"),
			PermitWithoutStream:  c.Bool("permit-without-stream"),
			MaxRequestBytes:      c.Int("max-send-bytes"),
			MaxConcurrentStreams: c.Uint64("max-concurrent-streams"),
			KeepAliveMinTime:     c.Duration("grpc-keepalive-min-time"),
			KeepAliveInterval:    c.Duration("grpc-keepalive-interval"),
			KeepAliveTimeout:     c.Duration("grpc-keepalive-timeout"),
		})
	})
}

// proxyTLS returns the TLS configuration for clients, nil for plaintext, and the check for their open connections.
func proxyTLS(c *cli.Context, log zerolog.Logger) (_ *tls.Config, revoked func([]*x509.Certificate) error, err error) {
	port := filetls.Port{CertFile: c.String("cert-file"), KeyFile: c.String("key-file"), TrustedCAFile: c.String("trusted-ca-file"), CRLFile: c.String("client-crl-file")}
	switch {
	case port.CRLFile != "" && port.TrustedCAFile == "":
		return nil, nil, errors.New("--client-crl-file requires a CA to verify certificates: add --trusted-ca-file")
	case port.CertFile != "" || port.KeyFile != "":
	case c.Bool("auto-tls"):
		port.SelfSigned = &filetls.SelfSigned{
			Dir: filepath.Join(c.String("data-dir"), "fixtures", "proxy"), Hosts: certificate.HostsOf("https://" + c.String("listen-addr")),
			Validity: time.Duration(c.Uint("self-signed-cert-validity")) * 365 * 24 * time.Hour,
		}
	case port.TrustedCAFile != "":
		return nil, nil, errors.New("--trusted-ca-file requires TLS: also specify --cert-file and --key-file")
	default:
		return nil, nil, nil
	}

	options := filetls.Options{Client: port, Passphrases: session.Passphrases(c), Log: log}
	for flag, version := range map[string]*uint16{"tls-min-version": &options.MinVersion, "tls-max-version": &options.MaxVersion} {
		switch value := c.String(flag); value {
		case "":
		case "TLS1.2":
			*version = tls.VersionTLS12
		case "TLS1.3":
			*version = tls.VersionTLS13
		default:
			return nil, nil, fmt.Errorf("invalid --%s %q: expected TLS1.2 or TLS1.3", flag, value)
		}
	}
	if options.MaxVersion != 0 && options.MinVersion > options.MaxVersion {
		return nil, nil, errors.New("--tls-min-version must not be higher than --tls-max-version")
	}
	if options.CipherSuites, err = (daemon.Config{CipherSuites: c.StringSlice("listen-cipher-suites")}).CipherSuiteIDs(); err != nil {
		return nil, nil, errors.New(strings.ReplaceAll(err.Error(), "--cipher-suites", "--listen-cipher-suites"))
	}

	files, err := filetls.New(options)
	if err != nil {
		return nil, nil, err
	}
	return files.ClientServer(), files.ClientRevoked, nil
}
