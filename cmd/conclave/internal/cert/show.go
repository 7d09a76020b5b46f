package cert

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certShowCommand() *cli.Command {
	return &cli.Command{
		Name:      "show",
		Usage:     "Show the certificates in a PEM file",
		ArgsUsage: "<file>... (- for standard input)",
		Action:    runCertShow,
	}
}

// maxCertFile bounds what is read of one file, in bytes.
const maxCertFile = 4 << 20

func runCertShow(c *cli.Context) error {
	if c.NArg() == 0 {
		return exit.Failf(exit.BadArgs, "cert show requires a file, such as conclave cert show admin.pem")
	}

	format := c.String("write-out")
	if session.WantsJSON(c) {
		format = "json"
	}
	if format != "simple" && format != "json" && format != "" {
		return exit.Failf(exit.BadFeature, "--write-out %s: cert show supports only simple and json", format)
	}

	var all []certificate.Description
	for i, path := range c.Args().Slice() {
		text, err := readCertFile(c, path)
		if err != nil {
			return err
		}
		list, err := certificate.Describe(text, time.Now())
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, list...)

		if format == "json" {
			continue
		}
		for j, d := range list {
			if i+j > 0 {
				fmt.Fprintln(c.App.Writer)
			}
			printCert(c.App.Writer, d)
		}
	}

	if format == "json" {
		return json.NewEncoder(c.App.Writer).Encode(printing.Regular(all))
	}
	return nil
}

func readCertFile(c *cli.Context, path string) ([]byte, error) {
	return session.ReadInput(c, path, maxCertFile)
}

func printCert(w io.Writer, d certificate.Description) {
	line := func(name, value string) {
		if value != "" {
			fmt.Fprint(w, term.Sprintf(w, "%-13s %s\n", name+":", value))
		}
	}

	line("Subject", d.Subject)
	line("Issuer", d.Issuer)
	line("Trust domain", d.TrustDomain)
	if d.Member != 0 {
		line("Member", fmt.Sprintf("%x", d.Member))
	}
	line("User", d.User)
	line("Hosts", strings.Join(d.Hosts, ", "))
	line("URIs", strings.Join(d.URIs, ", "))
	if d.CA {
		line("CA", "yes")
	}
	line("Usage", strings.Join(d.Usage, ", "))
	line("Key", d.Key)
	line("Valid from", d.NotBefore.Format(time.RFC3339))

	left := printing.Count(d.DaysLeft, "day") + " left"
	if d.DaysLeft < 0 {
		left = "expired"
	}
	line("Valid until", d.NotAfter.Format(time.RFC3339)+" ("+left+")")
	line("Serial", d.Serial)
	line("SHA-256", d.Fingerprint)
}
