package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
)

const hostsUsage = "file with one host per line: NAME ADDRESS [PEER-PORT [CLIENT-PORT]]"

func dnsCommand() *cli.Command {
	domain := &cli.StringFlag{Name: "dns-domain", Usage: "domain of the records, such as etcd.example.com"}
	plain := &cli.BoolFlag{Name: "plaintext", Usage: "the hosts in --hosts will run without TLS"}

	return &cli.Command{
		Name:  "dns",
		Usage: "Serve or print DNS records for cluster discovery",
		Subcommands: []*cli.Command{
			{
				Name:  "serve",
				Usage: "Serve DNS records for bootstrapping a new cluster",
				Description: "Start each host with the domain and, unless the domain is delegated to this server, with the server's address:\n" +
					"  conclave --discovery-srv DOMAIN --discovery-srv-server HOST:PORT\n" +
					"If the hosts use --discovery-srv-name, pass it to this command too.\n" +
					"Running members can serve DNS themselves with --listen-dns.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "hosts", Usage: hostsUsage},
					&cli.StringFlag{Name: "listen-dns", Usage: "host:port to listen on (UDP and TCP); :53 for all addresses"},
					domain, plain,
				},
				Action: session.WithoutArgs(runDNSServe),
			},
			{
				Name:  "zone",
				Usage: "Print a cluster's DNS records for a name server",
				Description: "Queries the cluster for its members or, with --hosts, reads them from a file.\n" +
					"Members whose URLs contain IP addresses get names in the domain: start them with --dns-domain, so that their\n" +
					"certificates are valid for those names. Output formats:\n" +
					"  bind     zone file entries\n" +
					"  route53  a change batch for aws route53 change-resource-record-sets\n" +
					"  text     type, name and value, for a DNS provider's web form",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "hosts", Usage: hostsUsage},
					&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "bind", Usage: "output format: bind, route53 or text"},
					domain, plain,
				},
				Action: session.WithoutArgs(runDNSZone),
			},
		},
	}
}

// checkDNSArgs validates the arguments that both commands share.
func checkDNSArgs(c *cli.Context) error {
	if c.String("dns-domain") == "" {
		return exit.Failf(exit.BadArgs, "--dns-domain is required: specify the domain of the records, such as etcd.example.com")
	}
	domain := c.String("dns-domain")
	return exit.With(exit.BadArgs, cmp.Or(dnssrv.CheckZone(domain), dnssrv.CheckName(domain, c.String("discovery-srv-name"))))
}

func listedHosts(c *cli.Context) ([]dnssrv.Member, error) {
	path := c.String("hosts")
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("--hosts: %w", err)
	}
	defer file.Close() //nolint:errcheck // read-only

	scheme := "https"
	if c.Bool("plaintext") {
		scheme = "http"
	}
	members, err := dnssrv.ParseHostList(file, c.String("dns-domain"), scheme)
	if err != nil {
		return nil, fmt.Errorf("--hosts %s: %w", path, err)
	}
	return members, nil
}

func runDNSServe(c *cli.Context) error {
	if err := checkDNSArgs(c); err != nil {
		return err
	}
	switch {
	case c.String("hosts") == "":
		return exit.Failf(exit.BadArgs, "--hosts is required: specify a %s", hostsUsage)
	case c.String("listen-dns") == "":
		return exit.Failf(exit.BadArgs, "--listen-dns is required: specify the address to listen on, such as 10.0.0.1:53, or :53 for all addresses")
	}

	members, err := listedHosts(c)
	if err != nil {
		return err
	}

	domain := c.String("dns-domain")
	listen := c.String("listen-dns")
	records, _ := dnssrv.Layout(domain, members, nil) // the hosts have addresses and one scheme
	records = dnssrv.Named(records, c.String("discovery-srv-name"))
	listenAddr, err := dnssrv.ParseListen(listen)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	out, logOutput, err := openLog(c)
	if err != nil {
		return err
	}
	defer logOutput.Close() //nolint:errcheck // there is nowhere to log it

	server, err := dnssrv.NewServer(domain, append(records, daemon.NameServer(listenAddr, domain)...), out)
	if err != nil {
		return err
	}

	ctx, stop := session.Interruptible(c)
	defer stop()
	if err := server.Listen(listen); err != nil {
		return err
	}

	out.Info().Str("address", server.Addr()).Str("domain", domain).Int("hosts", len(members)).
		Msg("serving DNS; start the hosts with --discovery-srv")
	<-ctx.Done()
	return server.Close()
}

func runDNSZone(c *cli.Context) error {
	if err := checkDNSArgs(c); err != nil {
		return err
	}

	printRecords, ok := dnssrv.Printers[c.String("output")]
	if !ok {
		return exit.Failf(exit.BadArgs, "--output %q: use %s", c.String("output"), strings.Join(slices.Sorted(maps.Keys(dnssrv.Printers)), ", "))
	}
	if session.JSONFlag(c) && !c.IsSet("output") {
		printRecords = dnssrv.PrintJSON
	}

	var members []dnssrv.Member
	var err error
	switch {
	case c.String("hosts") != "":
		members, err = listedHosts(c)
	case c.Bool("plaintext"):
		return exit.Failf(exit.BadArgs, "--plaintext requires --hosts; a running cluster reports whether it uses TLS")
	default:
		members, err = runningMembers(c)
	}
	if err != nil {
		return err
	}

	domain := c.String("dns-domain")
	var layoutErr error
	records, layoutProblem := dnssrv.Layout(domain, members, func(_ dnssrv.Member, host string) []netip.Addr {
		addrs, err := publishedAddrs(c, host)
		if err != nil {
			layoutErr = cmp.Or(layoutErr, fmt.Errorf("cannot resolve %s: %w; run this command on a host that can resolve it", host, err))
		}
		return addrs
	})
	if layoutProblem != "" {
		layoutErr = errors.New(layoutProblem)
	}
	if layoutErr != nil {
		return fmt.Errorf("dns zone: %w", layoutErr)
	}

	return printRecords(c.App.Writer, domain, dnssrv.Named(records, c.String("discovery-srv-name")))
}

// publishedAddrs resolves a name in the domain as members do.
func publishedAddrs(c *cli.Context, host string) ([]netip.Addr, error) {
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: c.String("discovery-srv-server")})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("command-timeout"))
	defer cancel()
	return resolver.LookupPublished(ctx, host)
}

// runningMembers asks the cluster for its members. Learners serve no clients.
func runningMembers(c *cli.Context) (members []dnssrv.Member, err error) {
	err = session.WithClient(c, func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
		resp, err := cl.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range resp.Members {
			member := dnssrv.Member{ID: m.GetID(), Name: m.GetName(), PeerURLs: m.GetPeerURLs()}
			if !m.GetIsLearner() {
				member.ClientURLs = m.GetClientURLs()
			}
			members = append(members, member)
		}
		return nil
	})
	return members, err
}
