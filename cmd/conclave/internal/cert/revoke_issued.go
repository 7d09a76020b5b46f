package cert

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/client"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxRevokeRounds bounds how often cert revoke --issued-by looks for certificates that were issued meanwhile.
const maxRevokeRounds = 5

// issuedBy revokes the certificates that a user obtained for others.
type issuedBy struct {
	s       *session.Session
	cl      *clientv3.Client
	user    string
	revoked pb.RevokeResponse
}

func runRevokeIssuedBy(s *session.Session, cl *clientv3.Client) error {
	r := &issuedBy{s: s, cl: cl, user: s.CLI.String("issued-by")}
	serials, err := r.list()
	if err != nil {
		return err
	}
	change := preview.Change{Reported: reportedByRevoke}
	for _, serial := range serials {
		change.Requests = append(change.Requests, &pb.RevokeRequest{Serial: serial})
	}
	return change.Run(s, cl, func(context.Context) error {
		err := r.revokeAll()
		text := revokedLines(r.revoked.GetCertificates())
		if text == "" && err == nil {
			text = fmt.Sprintf("The inventory has no valid certificate that user %q obtained for others.\n", r.user)
		}
		return cmp.Or(err, s.Print.Report(printing.Report{ // even after an error, since some may be revoked
			Text:  printing.Plain(text),
			Table: certificateRows(r.revoked.GetCertificates()),
			Value: printing.Regular(&r.revoked),
		}))
	})
}

func (r *issuedBy) list() (serials []string, err error) {
	now, err := preview.State(r.s, r.cl)
	if err != nil {
		return nil, err
	}
	for _, c := range now.ObtainedBy(r.user) {
		serials = append(serials, c.GetSerial())
	}
	return serials, now.NoInventory
}

// revokeAll repeats until none is left, because a holder may renew a certificate just before it is revoked. The
// caller's own certificate comes last.
func (r *issuedBy) revokeAll() error {
	own := preview.OwnSerial(r.s)
	for range maxRevokeRounds {
		serials, err := r.list()
		if err != nil {
			return err
		}
		others := slices.DeleteFunc(slices.Clone(serials), func(serial string) bool { return serial == own })
		if len(others) == 0 {
			return r.revoke(serials)
		}
		if err := r.revoke(others); err != nil {
			return err
		}
	}
	return fmt.Errorf("new certificates keep appearing: revoke user %q and their holders with conclave cert revoke --user NAME", r.user)
}

func (r *issuedBy) revoke(serials []string) error {
	for _, serial := range serials {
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
