package cert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxRevokeRounds bounds how often cert revoke --issued-by looks for certificates that were issued meanwhile.
const maxRevokeRounds = 5

// issuedByRevoker revokes the certificates that a user obtained for others, and the join tokens that it created.
type issuedByRevoker struct {
	s         *session.Session
	cl        *clientv3.Client
	user      string
	ownSerial string // the serial number of the caller's certificate
	revoked   pb.RevokeResponse
	tokens    strings.Builder // a line for each revoked join token
}

func runRevokeIssuedBy(s *session.Session, cl *clientv3.Client) error {
	r := &issuedByRevoker{s: s, cl: cl, user: s.CLI.String("issued-by"), ownSerial: preview.OwnSerial(s)}
	state, err := r.readState()
	if err != nil {
		return err
	}
	if known := state.Names(); !slices.Contains(known, effect.SubjectOf(r.user)) {
		return unknownNameError(r.user, known)
	}

	obtained, stillValid := state.ObtainedBy(r.user, r.ownSerial)
	change := preview.Change{Reported: reportedByRevoke, Extra: stillValid}
	for _, c := range obtained.Certificates {
		change.Requests = append(change.Requests, &pb.RevokeRequest{Serial: c.GetSerial()})
	}
	for _, t := range obtained.JoinTokens {
		change.Requests = append(change.Requests, &pb.RevokeJoinTokenRequest{Id: t.GetId()})
	}
	if err := r.refuseLockout(change); err != nil {
		return err
	}

	err = change.Run(s, cl, func(context.Context) error { return r.revokeAndReport() })
	if err != nil || s.CLI.Bool("dry-run") || s.CLI.Bool("only") {
		return err
	}
	if len(obtained.Exempt) > 0 {
		return fmt.Errorf("user %q may still have access with %s that the command has spared", r.user, printing.Count(len(obtained.Exempt), "certificate"))
	}
	return nil
}

func (r *issuedByRevoker) revokeAndReport() error {
	err := r.revokeAll()
	text := revokedLines(r.revoked.GetCertificates()) + r.tokens.String()
	if text == "" && err == nil {
		text = fmt.Sprintf("Found nothing to revoke among the recorded certificates that user %q obtained for others.\n", r.user)
	}
	return cmp.Or(err, r.s.Print.Report(printing.Report{ // even after an error, since some may be revoked
		Text:  printing.Plain(text),
		Table: certificateRows(r.revoked.GetCertificates()),
		Value: printing.Regular(&r.revoked),
	}))
}

// refuseLockout protects a caller whose certificate only the member can identify, such as one read from a pipe.
func (r *issuedByRevoker) refuseLockout(change preview.Change) error {
	findings, err := change.Findings(r.s, r.cl)
	if slices.ContainsFunc(findings, func(f *pb.AccessFinding) bool { return f.GetKind() == effect.KindLockout }) {
		return errors.New("--issued-by would revoke your own certificate: to spare it, pass --cert as a regular file")
	}
	return err
}

// readState returns the users with the certificates, or an error if the cluster has no inventory.
func (r *issuedByRevoker) readState() (*effect.State, error) {
	state, err := preview.State(r.s, r.cl)
	if err != nil {
		return nil, err
	}
	return state, state.NoInventory
}

// revokeAll repeats until none is left, because a holder may renew a certificate or use a token just before it is revoked.
func (r *issuedByRevoker) revokeAll() error {
	for range maxRevokeRounds {
		state, err := r.readState()
		if err != nil {
			return err
		}

		obtained, _ := state.ObtainedBy(r.user, r.ownSerial)
		if len(obtained.Certificates)+len(obtained.JoinTokens) == 0 {
			return nil
		}
		if err := r.revokeTokens(obtained.JoinTokens); err != nil {
			return err
		}
		if err := r.revoke(obtained.Certificates); err != nil {
			return err
		}
	}
	return fmt.Errorf("new certificates keep appearing: revoke user %q and their holders with conclave cert revoke --user NAME", r.user)
}

func (r *issuedByRevoker) revoke(certificates []*pb.CertificateRecord) error {
	for _, c := range certificates {
		serial := c.GetSerial()
		ctx, cancel := r.s.Timeout()
		resp, err := pb.NewPKIClient(r.cl.ActiveConnection()).Revoke(ctx, &pb.RevokeRequest{Serial: serial}, client.WaitForReady)
		cancel()
		if err != nil {
			return fmt.Errorf("cannot revoke %s: %w; run the command again for the rest", serial, ExplainError(err))
		}
		r.revoked.Certificates = append(r.revoked.Certificates, resp.GetCertificates()...)
	}
	return nil
}

func (r *issuedByRevoker) revokeTokens(tokens []*pb.JoinToken) error {
	for _, t := range tokens {
		ctx, cancel := r.s.Timeout()
		_, err := pb.NewPKIClient(r.cl.ActiveConnection()).RevokeJoinToken(ctx, &pb.RevokeJoinTokenRequest{Id: t.GetId()}, client.WaitForReady)
		cancel()
		if err != nil {
			return fmt.Errorf("cannot revoke join token %x: %w; run the command again for the rest", t.GetId(), ExplainError(err))
		}
		fmt.Fprintf(&r.tokens, "revoked join token %x\n", t.GetId())
	}
	return nil
}
