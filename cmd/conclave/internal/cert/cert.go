package cert

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/validity"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{certCommand(), joinTokenCommand(), loginRuleCommand(), secretCommand(), hostKeyCommand(), recoveryKeyCommand()}
}

// certCommand is `conclave cert ...`.
func certCommand() *cli.Command {
	return &cli.Command{
		Name:  "cert",
		Usage: "Manage certificates",
		Subcommands: []*cli.Command{
			certIssueCommand(), // first, so that a --csr before the command is parsed as this command's flag
			{
				Name:  "ca",
				Usage: "Manage certificate authorities",
				Subcommands: []*cli.Command{{
					Name:  "init",
					Usage: "Create a standalone CA for use with --cert-file and --trusted-ca-file",
					Description: "Also for the --peer-* flags. A cluster started with --cluster-secret-file has built-in CAs and does not need one.\n" +
						"Issue certificates from the directory with: conclave cert issue --ca-dir DIR ...\n" +
						"With --key-passphrase-file FILE the CA key is encrypted, and every use requires that flag.",
					Flags: []cli.Flag{
						session.OutputPath(&cli.StringFlag{Name: "dir", Usage: "directory for ca.pem and ca-key.pem"}),
						&cli.StringFlag{Name: "cn", Value: "conclave CA", Usage: "common name of the CA"},
						&cli.DurationFlag{Name: "lifetime", Value: certificate.CALifetime, Usage: "validity period of the CA"},
						&cli.BoolFlag{Name: "csr", Usage: "write ca.csr for an external CA to sign instead of a self-signed root; then run conclave cert ca import"},
						session.IfMissingFlag(),
					},
					Action: session.WithoutArgs(runCAInit),
				}, caImportCommand(), caAdoptCommand(), caStatusCommand(), caRotateCommand(), caRetireCommand()},
			},
			certRequestCommand(),
			certShowCommand(),
			certVerifyCommand(),
			certRenewCommand(),
			certListCommand(),
			certRevokeCommand(),
			certCRLCommand(),
		},
	}
}

func runCAInit(c *cli.Context) error {
	dir := c.String("dir")
	if dir == "" {
		return exit.Failf(exit.BadArgs, "--dir is required: specify the CA directory, such as --dir ca")
	}
	if session.Keeps(c, filepath.Join(dir, "ca.pem")) {
		return keepCA(c, dir)
	}
	if c.Bool("csr") {
		return runCARequest(c)
	}
	ca, err := caDirOf(c, dir).Init(c.String("cn"), c.Duration("lifetime"), time.Now())
	if err != nil {
		return err
	}
	text := fmt.Sprintf("wrote ca.pem and ca-key.pem (mode 0600) in %s: CA %q, valid until %s\n",
		dir, ca.Certificate().Subject.CommonName, ca.Certificate().NotAfter.UTC().Format(time.RFC3339))
	return printCA(c, text, dir, ca)
}

// keepCA returns an error unless a directory has a valid CA of the kind and the name that the flags request.
func keepCA(c *cli.Context, dir string) error {
	ca, err := caDirOf(c, dir).Open()
	if err != nil {
		return err
	}
	if err := validity.CheckOwnCA(ca, dir, time.Now()); err != nil {
		return err
	}

	name := ca.Certificate().Subject.CommonName
	switch {
	case name != c.String("cn"):
		return fmt.Errorf("cannot keep the CA in %s: it is named %q, not %q", dir, name, c.String("cn"))
	case ca.Intermediate() != c.Bool("csr"):
		return fmt.Errorf("cannot keep the CA in %s: --csr must be set for an intermediate CA, and only for one", dir)
	}
	return printCA(c, fmt.Sprintf("%s already exists: CA %q\n", dir, name), dir, ca)
}

// printCA reports a CA directory that is ready for use.
func printCA(c *cli.Context, text, dir string, ca *certificate.Authority) error {
	text += fmt.Sprintf("use it: conclave cert issue --ca-dir %s --profile server --cn NAME --hosts NAME,ADDRESS --out DIR\n", dir)
	return session.PrintResult(c, text, session.Fields{
		"dir": dir, "name": ca.Certificate().Subject.CommonName, "root": ca.Root().Subject.CommonName, "expires_at": printing.Time(ca.Certificate().NotAfter),
	})
}

// withoutArgs returns the action of a command that takes no arguments and connects at once.
func withoutArgs(do func(context.Context, *session.Session, *clientv3.Client) error) cli.ActionFunc {
	return session.WithoutArgs(func(c *cli.Context) error { return session.WithClient(c, do) })
}
