package cert

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func caStatusCommand() *cli.Command {
	return &cli.Command{
		Name:   "status",
		Usage:  "Show the cluster's CAs, their certificates, and the keys that protect them",
		Action: withoutArgs(runCAStatus),
	}
}

func caRetireCommand() *cli.Command {
	return &cli.Command{
		Name:  "retire",
		Usage: "Retire all CAs except the newest",
		Description: "Certificates signed by a retired CA are no longer trusted; the command lists them and asks for confirmation.\n" +
			"Afterwards, clients whose ca.pem contains only the old CA no longer trust the members.",
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation prompt"}},
		Action: withRenewedContext(runCARetire),
	}
}

func runCARetire(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	if s.CLI.Bool("yes") {
		return retireWithoutPrompt(ctx, s, cl)
	}

	pki := pb.NewPKIClient(cl.ActiveConnection())
	r, err := pki.RetireCA(ctx, &pb.RetireCARequest{}, client.WaitForReady)
	if err != nil {
		return ExplainError(err)
	}
	if !retired(r.GetTrust()) {
		printRetirement(s, r)
		if err := session.Confirm(s.CLI, "retire the CAs"); err != nil {
			return err
		}
		// The time spent at the prompt does not count against the request's timeout.
		ctx, cancel := s.Timeout()
		defer cancel()
		if r, err = pki.RetireCA(ctx, &pb.RetireCARequest{Confirmed: true}, client.WaitForReady); err != nil {
			return ExplainError(err)
		}
	}
	return printTrust(s, cl, r.GetTrust(), restartAfter)
}

// retireWithoutPrompt retires the old CAs without a prompt, and then lists the certificates that are no longer trusted.
func retireWithoutPrompt(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	pki := pb.NewPKIClient(cl.ActiveConnection())
	before, _ := pki.Trust(ctx, &pb.TrustRequest{}, client.WaitForReady) // without it, all uses are unknown

	ctx, cancel := s.Timeout()
	defer cancel()
	r, err := pki.RetireCA(ctx, &pb.RetireCARequest{Confirmed: true}, client.WaitForReady)
	if err != nil {
		return ExplainError(err)
	}

	old := before.GetOldCertificates()
	if len(old) == 0 {
		old = r.GetCertificates()
	}
	warnUntrusted(s, old)
	return printTrust(s, cl, r.GetTrust(), restartAfter)
}

// retired reports whether only one generation of CAs is still trusted.
func retired(t *pb.TrustResponse) bool {
	n := 0
	for _, ca := range t.GetCas() {
		if ca.GetRetired() == 0 {
			n++
		}
	}
	return n == 1
}

// FormatList formats one line for each certificate, for a confirmation prompt.
func FormatList(list []*pb.CertificateRecord) string {
	var b strings.Builder
	for _, r := range list {
		fmt.Fprintf(&b, "  %s, expires %s, issued on %s, serial %s\n", certificateText(r), formatTime(r.GetNotAfter()), issuedOn(r), r.GetSerial())
	}
	return b.String()
}

// requestTrust returns an action that sends a request that returns the cluster's CAs, and prints them and the next step.
func requestTrust(send func(context.Context, pb.PKIClient) (*pb.TrustResponse, error), next string) cli.ActionFunc {
	return withoutArgs(func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		t, err := send(ctx, pb.NewPKIClient(cl.ActiveConnection()))
		if err != nil {
			return ExplainError(err)
		}
		return printTrust(s, cl, t, next)
	})
}

func printTrust(s *session.Session, cl *clientv3.Client, t *pb.TrustResponse, next string) error {
	for _, text := range t.GetWarnings() {
		session.Warn(s.CLI, text)
	}

	rows := [][]string{{"Generation", "Created", "Expires", "Status", "Certificates"}}
	for i, ca := range t.GetCas() {
		rows = append(rows, []string{
			fmt.Sprint(ca.GetGeneration()), formatTime(ca.GetCreated()), formatTime(ca.GetNotAfter()), caState(ca, i == len(t.GetCas())-1), fmt.Sprint(ca.GetCertificates()),
		})
	}

	notice := secretNotice(s, cl)
	return s.Print.Report(printing.Report{
		Text:   printing.Plain(trustText(t, notice, next)),
		Table:  rows,
		Screen: func(w io.Writer) error { return showTrust(w, t, s.Names(cl), notice, next, time.Now()) },
		Value:  printing.Regular(t),
	})
}

// caState describes how far a generation of CAs is trusted.
func caState(ca *pb.CAStatus, newest bool) string {
	switch {
	case ca.GetRetired() != 0:
		return "retired"
	case ca.GetDistrusted() != 0:
		return "trusted only for certificates in the inventory"
	case newest:
		return "active"
	}
	return "trusted until retired"
}

// trustText describes the CAs and their keys. notice is from secretNotice.
func trustText(t *pb.TrustResponse, notice, next string) string {
	var b strings.Builder
	for i, ca := range t.GetCas() {
		fmt.Fprintf(&b, "CA %d: %s; created %s, expires %s; client and server certificates: %d",
			ca.GetGeneration(), caState(ca, i == len(t.GetCas())-1), formatTime(ca.GetCreated()), formatTime(ca.GetNotAfter()), ca.GetCertificates())
		if ca.GetRoot() != "" {
			fmt.Fprintf(&b, "; under the root %q", ca.GetRoot())
		}
		fmt.Fprintln(&b)
	}

	for _, m := range t.GetMembers() {
		key := "has a host key"
		if !m.GetHostKey() {
			key = "has no host key registered; keep the secret or key that it started with"
		}
		fmt.Fprintf(&b, "member %x: certificate from CA %d; %s\n", m.GetId(), m.GetGeneration(), key)
	}

	secret := "none; hosts join with a token (conclave join-token create)"
	if t.GetSecret() != 0 {
		secret = secretState(t, formatTime(t.GetSecret()), notice, time.Now())
	}
	fmt.Fprintf(&b, "cluster secret file: %s\n", secret)

	recovery := "none"
	if t.GetRecoveryKey() != 0 {
		recovery = "created " + formatTime(t.GetRecoveryKey())
	}
	fmt.Fprintf(&b, "recovery key: %s\n", recovery)

	if next != "" {
		fmt.Fprintln(&b, next)
	}
	return b.String()
}

// formatTime formats a Unix time for lists.
func formatTime(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.RFC3339) }
