package cert

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certRequestCommand() *cli.Command {
	return &cli.Command{
		Name:  "request",
		Usage: "Request a client certificate with a join token or an OIDC token",
		Description: "The private key is generated locally and never sent. Writes the same files as cert issue.\n" +
			"A join token comes from conclave join-token create --user NAME. It is sent to --endpoints first, if set, and then to the\n" +
			"client URLs in the token. If the response is lost, run the same command again.\n" +
			"An OIDC token must match a login rule (conclave login-rule set), which decides the user. It requires --endpoints and\n" +
			"--cacert, or a context. A context that is saved with --id-token-command logs in again when its certificate has expired.",
		Flags: slices.Concat([]cli.Flag{&cli.StringFlag{Name: "join-token-file", Usage: "join token file, or - for standard input"}}, idTokenFlags(), []cli.Flag{
			session.OutputPath(&cli.StringFlag{Name: "out", Value: ".", Usage: "output directory"}),
			&cli.BoolFlag{Name: "force", Usage: "overwrite existing files; not needed for those of an earlier OIDC login as the same user"},
			saveContextFlag(),
			session.IfMissingFlag("force", "daemon"),
			&cli.BoolFlag{Name: "daemon", Usage: "keep running, and overwrite the files with a new OIDC login when the certificate is due or was revoked"},
			&cli.StringFlag{Name: "then", Usage: "shell command to run after each OIDC login; with --daemon, for up to 5 minutes"},
		}),
		Action: session.WithoutArgs(runCertRequest),
	}
}

func runCertRequest(c *cli.Context) error {
	switch withOIDC := slices.ContainsFunc([]string{"id-token-file", "id-token-command", "daemon", "then"}, c.IsSet); {
	case withOIDC && c.IsSet("join-token-file"):
		return exit.Failf(exit.BadArgs, "--join-token-file cannot be used with --id-token-file, --id-token-command, --daemon or --then")
	case withOIDC && c.String("out") != "" && c.String("out") != "-":
		return runCertLogin(c)
	case c.String("join-token-file") == "" || c.String("out") == "":
		return exit.Failf(exit.BadArgs, "cert request requires --join-token-file FILE (from conclave join-token create), --id-token-file FILE or --id-token-command COMMAND, and --out DIRECTORY")
	}

	token, err := readJoinToken(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	job := &certJob{c: c, request: certificate.Request{Profile: certificate.ProfileClient, CN: token.User()}, out: certificate.OutputPaths(c.String("out"), token.User())}
	joinRequest := pki.JoinRequest{Token: token, Dial: dnssrv.System{}.DialContext}
	if c.IsSet("endpoints") {
		for _, endpoint := range c.StringSlice("endpoints") {
			if endpoint = strings.TrimSpace(endpoint); !strings.Contains(endpoint, "://") {
				endpoint = "https://" + endpoint
			}
			joinRequest.URLs = append(joinRequest.URLs, endpoint)
		}
	}

	endpoints := joinRequest.URLs // the advertised ones may be unreachable from here
	if endpoints == nil {
		endpoints = token.URLs()
	}
	if err := job.planContext(endpoints); err != nil {
		return err
	}
	if token.User() != "" && job.keeps() {
		return job.keepForToken(joinRequest, endpoints)
	}
	if err := job.out.Check(nil, c.Bool("force")); err != nil {
		return err
	}

	resp, err := joinRequest.JoinAsClient(c.Context, job.out, c.Bool("force"))
	if err != nil {
		return fmt.Errorf("--join-token-file %s: %w", c.String("join-token-file"), err)
	}

	if err := job.storeContext(); err != nil {
		return err
	}
	job.Report(signResult{certPEM: resp.GetCertificatePem(), notAfter: time.Unix(resp.GetNotAfter(), 0)})
	return nil
}

// readJoinToken reads --join-token-file.
func readJoinToken(c *cli.Context) (*pki.JoinToken, error) {
	const maxToken = 1 << 20

	path := c.String("join-token-file")
	if path != "-" {
		return pki.LoadJoinToken(path)
	}

	text, err := session.ReadInput(c, path, maxToken)
	if err != nil {
		return nil, err
	}
	if len(text) == 0 {
		return nil, errors.New("standard input has no join token: the command before the pipe may have failed")
	}

	token, err := pki.ParseJoinToken(text)
	if err != nil {
		return nil, fmt.Errorf("--join-token-file -: standard input: %w", err)
	}
	return token, nil
}
