package globals

import (
	"regexp"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

// Prefixes are the prefixes of environment variables that set global
// flags, the preferred first.
var Prefixes = []string{"CONCLAVE_", "ETCDCTL_"}

// ServiceVariable matches the variables, as KEY=VALUE, that Kubernetes sets in every container
// for each Service. A Service may be called conclave, etcd or conclave-client, and its
// variables then look like flags. Flags may end with -port too, but their values are not URLs.
var ServiceVariable = regexp.MustCompile(`^(CONCLAVE|ETCD|ETCDCTL)(_\w+)?_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=\w+://|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=)`)

// Variable is the environment variable of a flag.
func Variable(prefix, flag string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// Context is the name of the flag that selects a context.
const Context = "context"

// Flags are etcdctl's global flags, --context, --discovery-dns and --discovery-srv-server.
func Flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: Context, Usage: "saved endpoints and credentials to use instead of the current context"},
		&cli.StringSliceFlag{Name: "endpoints", Value: cli.NewStringSlice("127.0.0.1:2379"), Usage: "comma-separated gRPC endpoints"},
		&cli.StringFlag{Name: "discovery-dns", Usage: "DNS name, with an optional port (default 2379), whose A and AAAA records are the endpoints"},
		&cli.StringFlag{Name: "discovery-srv", Aliases: []string{"d"}, Usage: "domain to query for SRV records of the endpoints"},
		&cli.StringFlag{Name: "discovery-srv-name", Usage: "service name suffix of the SRV records"},
		&cli.StringFlag{Name: "discovery-srv-server", Usage: "DNS server (host:port) to query instead of the system resolver"},
		&cli.BoolFlag{Name: "insecure-discovery", Value: true, Usage: "accept non-TLS endpoints from DNS"},

		&cli.StringFlag{Name: "cacert", Usage: "CA bundle for verifying server certificates"},
		&cli.StringFlag{Name: "cert", Usage: "client certificate file"},
		&cli.StringFlag{Name: "key", Usage: "private key file for --cert"},
		&cli.StringFlag{Name: "key-passphrase-file", Usage: "file with the passphrases of encrypted private keys, one per line"},
		&cli.BoolFlag{Name: "insecure-transport", Value: true, Usage: "use plaintext if an endpoint has no scheme and no certificate is specified"},
		&cli.BoolFlag{Name: "insecure-skip-tls-verify", Usage: "skip server certificate verification (for testing only)"},
		&cli.StringFlag{Name: "user", Usage: "name[:password]; prompts if the password is omitted. With --password, the entire value is the name and may contain colons"},
		&cli.StringFlag{Name: "password", Usage: "password for --user"},
		&cli.StringFlag{Name: "auth-jwt-token", Usage: "authentication token to use instead of --user"},

		&cli.StringFlag{Name: "write-out", Aliases: []string{"w"}, Value: "simple", Usage: "output format: fields, json, protobuf, simple or table; conclave also accepts -o"},
		&cli.BoolFlag{Name: "hex", Usage: "print byte strings as hex encoded strings"},

		&cli.DurationFlag{Name: "dial-timeout", Value: 2 * time.Second, Usage: "timeout for authentication when connecting"},
		&cli.DurationFlag{Name: "command-timeout", Value: 5 * time.Second, Usage: "timeout for short-running commands"},
		&cli.DurationFlag{Name: "keepalive-time", Value: 2 * time.Second, Usage: "interval between keepalive pings"},
		&cli.DurationFlag{Name: "keepalive-timeout", Value: 6 * time.Second, Usage: "timeout for the response to a keepalive ping"},
		&cli.IntFlag{Name: "max-request-bytes", Usage: "maximum request size in bytes (0 means 2 MiB)"},
		&cli.IntFlag{Name: "max-recv-bytes", Usage: "maximum response size in bytes (0 means 2 GiB)"},
		&cli.BoolFlag{Name: "debug", Usage: "enable client-side debug logging"},
	}
}
