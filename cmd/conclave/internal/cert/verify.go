package cert

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/verdict"
)

func certVerifyCommand() *cli.Command {
	return &cli.Command{
		Name:      "verify",
		Usage:     "Verify a certificate and show its usage and expiry",
		ArgsUsage: "<file>",
		Description: "Queries the cluster by default. With only --cacert, verifies offline against the CAs in that file, which may be\n" +
			"your own, and the revocation lists in --crl-file.\n" +
			"Exits with 1 if the certificate is not valid.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "key-file", Usage: "private key file (default: the certificate file, or NAME-key.pem next to it)"},
			&cli.StringFlag{Name: "crl-file", Usage: "revocation lists to check, for offline verification with --cacert"},
			&cli.StringFlag{Name: "profile", Usage: "required usage: client, server or peer (default: any)"},
		},
		Action: session.Args(1, "cert verify requires one file, such as conclave cert verify alice.pem", runCertVerify),
	}
}

func runCertVerify(c *cli.Context) error {
	e := verdict.Evidence{Now: time.Now(), Passphrases: session.Passphrases(c)}
	if p := c.String("profile"); p != "" {
		var err error
		if e.For, err = certificate.ParseProfile(p); err != nil {
			return exit.With(exit.BadArgs, err)
		}
	}

	text, err := readCertFile(c, c.Args().First())
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	if err := readKeyFor(c, text, &e); err != nil {
		return exit.With(exit.BadArgs, err)
	}

	s, err := gatherVerifyInput(c, text, &e)
	if err != nil {
		return err
	}
	v, err := verdict.Verify(text, e)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	if err := s.Print.Report(verifyReport(c.Args().First(), v)); err != nil || v.Good {
		return err
	}
	return exit.ErrSilent
}

// readKeyFor reads the file of --key-file, or the key beside the certificate if there is one.
func readKeyFor(c *cli.Context, text []byte, e *verdict.Evidence) (err error) {
	file := c.Args().First()
	if e.KeyFile = c.String("key-file"); e.KeyFile != "" {
		e.Key, err = readCertFile(c, e.KeyFile)
		return err
	}

	defaultKeyFile := strings.TrimSuffix(file, filepath.Ext(file)) + "-key.pem"
	if file == "-" || certificate.HasKey(text) {
		return nil
	}
	if key, err := readCertFile(c, defaultKeyFile); err == nil { // the file is optional
		e.Key = key
		e.KeyFile = defaultKeyFile
	}
	return nil
}

// gatherVerifyInput queries the cluster, unless --cacert is set without any flag that selects one.
func gatherVerifyInput(c *cli.Context, text []byte, e *verdict.Evidence) (*session.Session, error) {
	if !session.AnySet(c, "cacert") || session.AnySet(c, "endpoints", "discovery-srv", "discovery-dns", "cert", globals.Context) {
		if c.String("crl-file") != "" {
			return nil, exit.Failf(exit.BadArgs, "--crl-file applies only to offline verification: omit it to use the cluster's lists, or pass --cacert without --endpoints and --cert")
		}
		s, err := session.New(c)
		if err != nil {
			return nil, err
		}
		return s, queryCluster(s, text, e)
	}

	if err := cmdline.ApplyEnvironment(c, "write-out", "hex", "cacert"); err != nil {
		return nil, err
	}
	s, err := session.NewLocal(c)
	if err != nil {
		return nil, err
	}
	return s, readAuthorities(c, e)
}

func readAuthorities(c *cli.Context, e *verdict.Evidence) (err error) {
	if e.CAs, err = readCertFile(c, c.String("cacert")); err != nil {
		return exit.With(exit.BadArgs, fmt.Errorf("--cacert: %w", err))
	}
	if e.ListsIn = c.String("crl-file"); e.ListsIn != "" {
		if e.Lists, err = readCertFile(c, e.ListsIn); err != nil {
			return exit.With(exit.BadArgs, fmt.Errorf("--crl-file: %w", err))
		}
	}
	return nil
}

// queryCluster fetches what the cluster knows about a certificate.
func queryCluster(s *session.Session, text []byte, e *verdict.Evidence) error {
	cert, err := certificate.FirstCertificate(text)
	if err != nil { // there is nothing to ask about
		e.Cluster = new(pb.VerifyResponse)
		return nil //nolint:nilerr // Verify reports why
	}
	return s.WithClient(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
		e.Cluster, err = pb.NewPKIClient(cl.ActiveConnection()).Verify(ctx, &pb.VerifyRequest{Certificate: cert.Raw}, client.WaitForReady)
		if status.Code(err) == codes.Unimplemented {
			return fmt.Errorf("%w; to verify offline, pass --cacert FILE without --endpoints and --cert", ExplainError(err))
		}
		return client.StripStatus(err)
	})
}

// verifyReport shows a line for each finding, and the verdict.
func verifyReport(file string, v *verdict.Verdict) printing.Report {
	var text strings.Builder
	rows := [][]string{{"State", "Check", "Details"}}
	for _, f := range v.Findings {
		fmt.Fprintf(&text, "%-8s %-11s %s\n", f.State, f.Check, f.Text)
		rows = append(rows, []string{f.State, f.Check, f.Text})
	}

	summary := fmt.Sprintf("%s is not valid", file)
	if v.Good {
		summary = fmt.Sprintf("%s is valid until %s", file, v.Until.Format(time.RFC3339))
	}
	return printing.Report{
		Text:   printing.Plain(text.String() + summary + "\n"),
		Screen: func(w io.Writer) error { return showVerifyResult(w, v, summary) },
		Table:  rows,
		Value:  v,
	}
}
