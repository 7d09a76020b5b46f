package cert

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func certListCommand() *cli.Command {
	return &cli.Command{
		Name:  "list",
		Usage: "List the cluster's certificates, sorted by expiry",
		Description: "Shows who requested each certificate (a user, a login rule, a member for itself, or the holder of the cluster secret),\n" +
			"on which member it was issued, and when it was last used on any member, to the hour. Certificates that expired more\n" +
			"than a day ago are not listed. On a terminal and in JSON, the login rules follow.",
		Flags: []cli.Flag{&cli.StringFlag{Name: "cn", Usage: "list only the certificates and login rules of this user or common name"}},
		Action: withoutArgs(func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
			r, err := pb.NewPKIClient(cl.ActiveConnection()).List(ctx, &pb.ListRequest{}, client.WaitForReady)
			if err != nil {
				return ExplainError(err)
			}

			if s.CLI.IsSet("cn") {
				filterByName(r, s.CLI.String("cn"))
			}
			warnOverdue(s, r.GetCertificates())

			rows := certificateRows(r.GetCertificates())
			return s.Print.Report(printing.Report{
				Text: rowLines(rows, func(row []string) string {
					return fmt.Sprintf("%s, %s, %s, until %s%s, issued %s by %s, last seen %s, issued on %s",
						row[0], row[1], row[2], row[3], comma(row[4]), row[5], row[6], row[7], row[8])
				}),
				Screen: func(w io.Writer) error {
					err := printing.List(certificateTable(r.GetCertificates(), s.Names(cl), time.Now()), "No certificates.")(w)
					_, rules := loginRuleTables(r.GetLoginRules())
					if err == nil && len(r.GetLoginRules()) > 0 {
						err = cmp.Or(term.Fprint(w, "\n"), rules.Print(w))
					}
					return err
				},
				Table: rows,
				Value: printing.Regular(r),
			})
		}),
	}
}

// warnOverdue names the certificates that need attention. The columns of piped output have no place for that.
func warnOverdue(s *session.Session, list []*pb.CertificateRecord) {
	for _, r := range list {
		if r.GetNeedsAttention() {
			session.Warn(s.CLI, fmt.Sprintf("the %s (serial %s) is in use, but not valid after %s",
				certificateText(r), r.GetSerial(), formatTime(r.GetNotAfter())))
		}
	}
}

// filterByName removes the certificates and login rules of all other names.
func filterByName(r *pb.ListResponse, name string) {
	r.Certificates = slices.DeleteFunc(r.Certificates, func(c *pb.CertificateRecord) bool { return c.GetSubject() != name })
	r.LoginRules = slices.DeleteFunc(r.LoginRules, func(l *pb.LoginRuleStatus) bool { return l.GetRule().GetUser() != name })
}

// rowLines prints a line for each row below the header.
func rowLines(rows [][]string, line func(row []string) string) func(io.Writer) error {
	return func(w io.Writer) error {
		for _, row := range rows[1:] {
			if _, err := fmt.Fprintln(w, line(row)); err != nil {
				return err
			}
		}
		return nil
	}
}

func comma(s string) string {
	if s == "" {
		return ""
	}
	return ", " + s
}

// certificateRows returns a header and one row for each certificate.
func certificateRows(list []*pb.CertificateRecord) [][]string {
	rows := [][]string{{"Serial", "Profile", "Name", "Valid until", "Status", "Issued", "By", "Last seen", "Issued on"}}
	for _, r := range list {
		seen := timeOrUnknown(r.GetSeen())
		if r.GetSeen() == 0 && r.GetWatched() {
			seen = "never"
		}
		reason, _ := certificateStatus(r, time.Now())
		rows = append(rows, []string{
			r.GetSerial(), cmp.Or(r.GetProfile(), unknown), r.GetSubject(), timeOrUnknown(r.GetNotAfter()), reason,
			timeOrUnknown(r.GetIssued()), cmp.Or(r.GetBy(), unknown), seen, issuedOn(r),
		})
	}
	return rows
}

// certificateStatus says why the members do not accept a certificate as issued, "" if they do. short is
// the status for a terminal, in a word or two.
func certificateStatus(r *pb.CertificateRecord, now time.Time) (reason string, short term.Text) {
	// Only the dates are known for a server's certificate.
	onlyDates := r.GetUse() == "" && r.GetIssued() != 0
	renewedByHolder := r.GetLoginRule() == "" && r.GetMember() == 0

	switch {
	case r.GetRevoked() != 0:
		return "revoked " + formatTime(r.GetRevoked()), term.Bad.Text("revoked")
	case r.GetRejected() == "ca-retired":
		return "its CA is retired", term.Bad.Text("CA retired")
	case r.GetRejected() != "":
		return "rejected since an eviction", term.Bad.Text("rejected")
	case r.GetNotAfter() <= now.Unix() && r.GetNeedsAttention():
		return "expired", term.Bad.Text("expired in use")
	case r.GetNotAfter() <= now.Unix():
		return "expired", term.Bad.Text("expired")
	case r.GetNameless():
		return "its user was deleted", term.Warn.Text("user deleted")
	case r.GetNeedsAttention(), onlyDates && renewedByHolder && RenewalOverdue(r, now):
		return "", term.Warn.Text("expiring")
	case r.GetUse() == pb.UseReplaced:
		return "", term.Faint.Text("replaced")
	}
	return "", term.Good.Text("valid")
}

// issuedOn returns the member on whose host a certificate was issued.
func issuedOn(r *pb.CertificateRecord) string {
	switch h := r.GetIssuedOn(); {
	case h.GetName() != "":
		return h.GetName()
	case h != nil:
		return fmt.Sprintf("member %016x", h.GetMember())
	case r.GetBy() == "itself" && r.GetMember() != 0:
		return fmt.Sprintf("member %016x", r.GetMember())
	}
	return "an unknown host"
}

// unknown stands for details that the cluster did not record. They are recorded only from feature level 4 on.
const unknown = "unknown"

func timeOrUnknown(seconds int64) string {
	if seconds == 0 {
		return unknown
	}
	return formatTime(seconds)
}

func certCRLCommand() *cli.Command {
	return &cli.Command{
		Name:  "crl",
		Usage: "Print the revocation lists of the cluster's CAs",
		Description: "The lists are for other programs; members do not need them. They are valid for seven days: fetch them daily\n" +
			"wherever a web server or proxy trusts the cluster's CA.",
		Action: session.WithoutArgs(func(c *cli.Context) error {
			asJSON := session.JSONFlag(c)
			return session.WithClient(c, func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
				r, err := pb.NewPKIClient(cl.ActiveConnection()).RevocationList(ctx, &pb.RevocationListRequest{}, client.WaitForReady)
				if err != nil {
					return ExplainError(err)
				}

				if asJSON {
					return session.PrintResult(c, "", session.Fields{"crl_pem": string(r.GetCrlPem()), "next_update_at": formatTime(r.GetNextUpdate())})
				}
				_, err = c.App.Writer.Write(r.GetCrlPem())
				return err
			})
		}),
	}
}

// ExplainError explains the error of a member that has no built-in CA.
func ExplainError(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return effect.ErrNoCA
	}
	return client.StripStatus(err)
}
