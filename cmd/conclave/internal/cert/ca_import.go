package cert

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func caImportCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "Import a CA certificate that an external CA signed for ca.csr",
		ArgsUsage: "<file>...",
		Description: "The files contain the certificate and its chain up to the root, in any order, as PEM, DER or PKCS#7.\n" +
			"Afterwards, conclave cert issue --ca-dir DIR issues certificates that are accepted wherever the root is trusted.\n" +
			"Before the CA expires, sign ca.csr again and import the new certificate.",
		Flags:  []cli.Flag{&cli.StringFlag{Name: "dir", Usage: "directory that contains ca-key.pem, created by cert ca init --csr"}},
		Action: runCAImport,
	}
}

// caDirOf returns a CA directory that uses the command's key passphrases.
func caDirOf(c *cli.Context, dir string) certificate.CADir {
	return certificate.CADir{Path: dir, Passphrases: session.Passphrases(c)}
}

// runCARequest is cert ca init --csr.
func runCARequest(c *cli.Context) error {
	if c.IsSet("lifetime") {
		return exit.Failf(exit.BadArgs, "--lifetime cannot be used with --csr: the CA that signs the request sets the lifetime")
	}
	dir := c.String("dir")
	request, verb := caDirOf(c, dir).Request, "wrote"
	if session.Keeps(c, filepath.Join(dir, "ca.csr")) {
		request, verb = caDirOf(c, dir).PendingRequest, "kept"
	}
	path, err := request(c.String("cn"))
	if err != nil {
		return err
	}

	text := fmt.Sprintf("%s ca-key.pem (mode 0600) and ca.csr in %s: signing request for the CA %q\n", verb, dir, c.String("cn"))
	text += fmt.Sprintf("next: sign %s as a CA certificate with your root, then run: conclave cert ca import --dir %s SIGNED.pem ROOT.pem\n", path, dir)
	return session.PrintResult(c, text, session.Fields{"dir": dir, "name": c.String("cn"), "csr_file": path})
}

func runCAImport(c *cli.Context) error {
	dir := c.String("dir")
	switch {
	case dir == "":
		return exit.Failf(exit.BadArgs, "--dir is required: specify the CA directory, such as --dir ca")
	case c.NArg() == 0:
		return exit.Failf(exit.BadArgs, "cert ca import requires certificate files, such as conclave cert ca import --dir %s signed.pem root.pem", dir)
	}

	ca, err := caDirOf(c, dir).Import(c.Args().Slice(), time.Now())
	if err != nil {
		return err
	}
	text := fmt.Sprintf("wrote ca.pem and ca-chain.pem in %s: CA %q under the root %q, valid until %s\n",
		dir, ca.Certificate().Subject.CommonName, ca.Root().Subject.CommonName, ca.Certificate().NotAfter.UTC().Format(time.RFC3339))
	return printCA(c, text, dir, ca)
}
