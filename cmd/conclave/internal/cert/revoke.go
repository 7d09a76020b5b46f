package cert

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certRevokeCommand() *cli.Command {
	return &cli.Command{
		Name:      "revoke",
		Usage:     "Revoke a certificate, or all certificates of a user or member",
		ArgsUsage: "<serial or file>",
		Description: "Each member rejects the certificate as soon as it has applied the revocation, and closes its connections within two seconds.\n" +
			"This cannot be undone.\n" +
			"  conclave cert revoke --user alice  all of a user's, including renewals and those issued offline\n" +
			"  conclave cert revoke 5f3c...       by serial number, from cert list\n" +
			"  conclave cert revoke alice.pem     by file\n" +
			"  conclave cert revoke --member m1   all of a member's; the member then issues itself new ones\n" +
			"The command exits with 1 if the user keeps other valid certificates, or can obtain one through a login rule.\n" +
			"--issued-by revokes the certificates that a user obtained for others, their possible renewals, and its unused join tokens.\n" +
			"It spares your own certificate, and those issued with it. First replace those that are in use.\n" +
			"With --user or --issued-by, it exits with 1 if the cluster does not know the name.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "user", Usage: "revoke all certificates of this user"},
			&cli.StringFlag{Name: "member", Usage: "revoke the certificates of the member with this name or ID"},
			&cli.StringFlag{Name: "issued-by", Usage: "revoke the certificates that this user obtained for others"},
			&cli.BoolFlag{Name: "only", Usage: "exit with 0 even if the user keeps access through other certificates or a login rule"},
			preview.Flag(),
		},
		Action: runCertRevoke,
	}
}

// reportedByRevoke are the findings that the response to a revocation has too.
var reportedByRevoke = []string{effect.KindCertificates, effect.KindOtherCredentials, effect.KindUnknownName}

func runCertRevoke(c *cli.Context) error {
	request, err := revokeRequest(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	if c.String("issued-by") != "" {
		return session.WithConnection(c, runRevokeIssuedBy)
	}
	return session.WithNamedUser(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if member := c.String("member"); member != "" {
			var err error
			if request.Member, err = s.MemberID(ctx, cl, member); err != nil {
				return fmt.Errorf("--member: %w", err)
			}
		}

		change := preview.Of(request)
		change.Reported = append([]string{effect.KindOldAccess}, reportedByRevoke...)
		return change.Run(s, cl, func(ctx context.Context) error {
			r, err := pb.NewPKIClient(cl.ActiveConnection()).Revoke(ctx, request, client.WaitForReady)
			if err != nil {
				return ExplainError(err)
			}

			for _, text := range r.GetWarnings() {
				session.Warn(c, term.Escape(text))
			}
			err = s.Print.Report(printing.Report{
				Text:  printing.Plain(revokedText(request, r)),
				Table: certificateRows(r.GetCertificates()),
				Value: printing.Regular(r),
			})

			switch {
			case err != nil:
				return err
			case r.GetUnmatched():
				return unmatchedError(ctx, s, cl, request.GetUser())
			case c.Bool("only"):
				return nil
			}
			return remainingAccessError(s, r)
		})
	})
}

// revokeRequest returns the request for the command line, which must name exactly one thing.
func revokeRequest(c *cli.Context) (*pb.RevokeRequest, error) {
	user := c.String("user")
	member := c.String("member")
	selectors := c.NArg()
	for _, s := range []string{user, member, c.String("issued-by")} {
		if s != "" {
			selectors++
		}
	}
	if selectors != 1 {
		return nil, errors.New("cert revoke requires exactly one of: a serial number, a certificate file, --user NAME, --member ID, --issued-by NAME")
	}

	switch {
	case user != "":
		return &pb.RevokeRequest{User: user}, nil
	case c.String("issued-by") != "":
		return &pb.RevokeRequest{}, nil // the certificates are looked up in the cluster
	case member != "":
		if strings.Trim(member, "0") == "" {
			return nil, fmt.Errorf("--member %q: use a name or ID from conclave member list", member)
		}
		return &pb.RevokeRequest{}, nil // the ID is looked up in the cluster
	}

	arg := c.Args().First()
	if _, err := os.Stat(arg); err == nil {
		text, err := readCertFile(c, arg)
		if err != nil {
			return nil, err
		}
		cert, err := certificate.FirstCertificate(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", arg, err)
		}
		return &pb.RevokeRequest{Certificate: cert.Raw}, nil
	}

	serial, ok := ParseSerial(arg)
	if !ok {
		return nil, fmt.Errorf("%q is neither a file nor a hexadecimal serial number from conclave cert list", arg)
	}
	return &pb.RevokeRequest{Serial: serial}, nil
}

// ParseSerial converts a serial number from the form of openssl or cert list to that of requests.
func ParseSerial(text string) (serial string, ok bool) {
	serial = strings.TrimLeft(strings.ToLower(strings.ReplaceAll(text, ":", "")), "0")
	return serial, serial != "" && strings.Trim(serial, "0123456789abcdef") == ""
}

func revokedLines(list []*pb.CertificateRecord) string {
	var b strings.Builder
	for _, r := range list {
		fmt.Fprintf(&b, "revoked %s: %s\n", r.GetSerial(), certificateText(r))
	}
	return b.String()
}

func revokedText(request *pb.RevokeRequest, resp *pb.RevokeResponse) string {
	var b strings.Builder
	b.WriteString(revokedLines(resp.GetCertificates()))
	switch {
	case resp.GetUnmatched(): // the error explains it
	case request.GetUser() != "" && len(resp.GetWarnings()) > 0:
		fmt.Fprintf(&b, "The certificates that the built-in CA has issued to user %q are revoked. Access for old clients remains.\n",
			request.GetUser())
	case request.GetUser() != "":
		fmt.Fprintf(&b, "All certificates issued to user %q so far are revoked, including any that no member has reported yet.\n", request.GetUser())
	case len(resp.GetCertificates()) == 0:
		b.WriteString("already revoked: nothing changed\n")
	}

	if others := resp.GetStillValid(); len(others) > 0 {
		fmt.Fprintf(&b, "Other certificates of the same holder, such as renewals, are still valid:\n%s", FormatList(others))
	}
	return b.String()
}

// certificateText says in words what the cluster knows of a certificate.
func certificateText(r *pb.CertificateRecord) string {
	if r.GetProfile() == "" {
		return "not in the inventory"
	}
	return fmt.Sprintf("%s certificate of %q", r.GetProfile(), r.GetSubject())
}
