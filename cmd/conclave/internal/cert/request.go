package cert

import (
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certRequestCommand() *cli.Command {
	return &cli.Command{
		Name:  "request",
		Usage: "Request a client certificate with a join token",
		Description: "Create the token with conclave join-token create --user NAME. The private key is generated locally and never sent.\n" +
			"Writes the same files as cert issue. If the response is lost, run the same command again.\n" +
			"Tries the URLs in --endpoints first, if set, and then the client URLs in the token.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "join-token-file", Usage: "join token file"},
			&cli.StringFlag{Name: "out", Value: ".", Usage: "output directory"},
			&cli.BoolFlag{Name: "force", Usage: "overwrite existing files"},
			saveContextFlag(),
		},
		Action: session.WithoutArgs(runCertRequest),
	}
}

func runCertRequest(c *cli.Context) error {
	if c.String("join-token-file") == "" || c.String("out") == "" {
		return exit.Failf(exit.BadArgs, "cert request requires --join-token-file FILE (from conclave join-token create) and --out DIRECTORY")
	}
	token, err := pki.LoadJoinToken(c.String("join-token-file"))
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	job := &certJob{c: c, request: certificate.Request{Profile: certificate.ProfileClient, CN: token.User()}, out: certificate.OutputPaths(c.String("out"), token.User())}
	ask := pki.JoinRequest{Token: token}
	if c.IsSet("endpoints") {
		for _, e := range c.StringSlice("endpoints") {
			if e = strings.TrimSpace(e); !strings.Contains(e, "://") {
				e = "https://" + e
			}
			ask.URLs = append(ask.URLs, e)
		}
	}
	endpoints := ask.URLs // the advertised ones may be unreachable from here
	if endpoints == nil {
		endpoints = token.URLs()
	}
	if err := job.planContext(endpoints); err != nil {
		return err
	}
	if err := job.out.Check(nil, c.Bool("force")); err != nil {
		return err
	}
	resp, err := ask.JoinAsClient(c.Context, job.out, c.Bool("force"))
	if err != nil {
		return fmt.Errorf("--join-token-file %s: %w", c.String("join-token-file"), err)
	}
	if err := job.storeContext(); err != nil {
		return err
	}
	job.Report(issued{certPEM: resp.GetCertificatePem(), notAfter: time.Unix(resp.GetNotAfter(), 0)})
	return nil
}
