package cert

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
)

func caRotateCommand() *cli.Command {
	return &cli.Command{
		Name:  "rotate",
		Usage: "Rotate the cluster's CAs without downtime",
		Description: "Members switch to certificates from the new CAs immediately; an offline member catches up automatically. Certificates\n" +
			"from the old CAs remain valid until conclave cert ca retire. Before then, renew every client's certificate\n" +
			"(conclave cert renew --force), which writes a ca.pem with both CAs. conclave cert ca status shows how many remain.\n" +
			"With --ca-dir, the new client and server CA is one that your own root has signed (conclave cert ca init --csr,\n" +
			"cert ca import). After conclave cert ca retire, clients that trust only that root accept the members. The CA key is sent\n" +
			"to the cluster over TLS, and stored like its other CA keys.\n" +
			"If the client CA has expired, run this on a member's host, with --data-dir and the cluster secret or host key. That needs\n" +
			"no certificate, but the member must be running and have a quorum.",
		Flags: append(dataDirFlags(),
			&cli.StringFlag{Name: "ca-dir", Usage: "directory of an intermediate CA under your own root, to sign client and server certificates"}),
		Action: session.WithoutArgs(runCARotate),
	}
}

func runCARotate(c *cli.Context) error {
	req := new(pb.RotateCARequest)
	dir := c.String("ca-dir")
	if c.IsSet("ca-dir") {
		if dir == "" {
			return exit.Failf(exit.BadArgs, "--ca-dir is empty: specify the CA directory, or omit the flag")
		}
		ca, err := caDirOf(c, dir).Open()
		if err != nil {
			return exit.With(exit.BadArgs, err)
		}
		if req.ClientCa, err = pki.OwnCA(ca); err != nil {
			return err
		}
	}

	if c.IsSet("data-dir") || slices.ContainsFunc(keyFiles, c.IsSet) {
		return rotateOnHost(c, req)
	}
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if req.GetClientCa() != nil {
			if err := requireVerifiedTLS(s); err != nil {
				return err
			}
		}

		t, err := pb.NewPKIClient(cl.ActiveConnection()).RotateCA(ctx, req, client.WaitForReady)
		if err != nil {
			return ExplainError(err)
		}

		next := fmt.Sprintf("next: renew every client's certificate (%s), restart those that read ca.pem only once, then run %s",
			session.CommandLine(c.App, "cert", "renew", "--force", "FILE"), session.CommandLine(c.App, "cert", "ca", "retire"))
		if req.GetClientCa() != nil {
			next += fmt.Sprintf("\nkeep %s private: it can issue a certificate for any user", filepath.Join(dir, "ca-key.pem"))
		}
		if rules, _ := pb.NewPKIClient(cl.ActiveConnection()).ListLoginRules(ctx, &pb.ListLoginRulesRequest{}); len(rules.GetLoginRules()) > 0 { // only for a hint
			next += "\nbefore and after you retire, also update the ca.pem of the callers that log in with OIDC tokens"
		}
		return printTrust(s, cl, t, next)
	})
}

// rotateOnHost sends the request through a member's data directory.
func rotateOnHost(c *cli.Context, req *pb.RotateCARequest) error {
	dataDir := c.String("data-dir")
	flag := keyFlag(c)
	if dataDir == "" || flag == "" {
		return exit.Failf(exit.BadArgs, "on a member's host, specify both --data-dir and either --cluster-secret-file or --host-key-file")
	}
	keys, err := keychain(c)
	if err != nil {
		return err
	}
	if err := host.CheckRotatable(dataDir); err != nil {
		return err
	}

	ctx, stop := session.Interruptible(c)
	defer stop()
	t, err := pki.RotateOnHost(ctx, dataDir, keys, req)
	if err != nil {
		return err
	}

	for _, text := range t.GetWarnings() {
		session.Warn(c, text)
	}
	issue := term.ShellJoin([]string{"conclave", "cert", "issue", "root", "--data-dir", dataDir, "--" + flag, c.String(flag)})
	next := fmt.Sprintf("next: give every client a new certificate and ca.pem, starting with root (%s), then run conclave cert ca retire", issue)
	return session.PrintResult(c, trustText(t, "", next), printing.Regular(t))
}

// requireVerifiedTLS refuses to send a private key over a connection that is not both encrypted and verified.
func requireVerifiedTLS(s *session.Session) error {
	cfg, err := s.Config(s.Endpoints)
	if err != nil {
		return err
	}
	if !client.UsesTLS(cfg) {
		return exit.Failf(exit.BadArgs, "--endpoints %s: the key in --ca-dir is sent only over TLS; use https URLs with --cacert, --cert and --key", s.Endpoints[0])
	}
	if s.TLS.InsecureSkipVerify {
		return exit.Failf(exit.BadArgs, "--insecure-skip-tls-verify: the key in --ca-dir would be sent to an unverified server; use --cacert instead")
	}
	return nil
}
