package diagnosis

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/cert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// showStatus is printStatus for a terminal.
func showStatus(w io.Writer, conns *connections, s *conclavepb.ClusterStatus, clientDetails []*conclavepb.StatusDetail) error {
	app := conns.CLI.App
	if denial := statusDenial(conns, s); denial != nil {
		headline := term.Paragraph(w, term.Text{}, term.Warn.Text("Unknown: "+denial.Message))
		err := cmp.Or(headline, term.Fprint(w, session.FormatProblem(w, app, "", "Hint:  ", problem.Problem{Remedies: denial.Remedies})))
		if session.RequiresTLS(conns.Endpoints[0]) { // the reasons only say that
			return err
		}
		return cmp.Or(err, printReasons(w, app, s))
	}

	s = proto.CloneOf(s)
	if d := certificateDetail(s); d != nil {
		describeRenewal(d, conns.expiringNext.Load(), time.Now())
	}
	return printStatus(w, app, s, clientDetails)
}

// statusDenial returns the problem of a caller who got no status, and may not read the files of this host's member.
func statusDenial(conns *connections, s *conclavepb.ClusterStatus) *problem.Problem {
	if len(s.GetMembers()) > 0 || s.GetHealth() != doctor.Unknown {
		return nil
	}
	return conns.LocalDenial()
}

// certificateDetail returns the line about the member certificate that expires next, or nil.
func certificateDetail(s *conclavepb.ClusterStatus) *conclavepb.StatusDetail {
	for _, d := range s.GetDetails() {
		if d.GetName() == "certificate" && d.GetTime() != "" {
			return d
		}
	}
	return nil
}

// memberCertificate is the member certificate that expires next.
type memberCertificate struct {
	expiry string                        // as in the status
	record *conclavepb.CertificateRecord // nil unless the member has issued it for itself
}

// lookUpCertificate finds out whether the built-in CA has issued the member certificate that expires next. The status
// does not say, and only administrators may list certificates. It does not ask for others, whose denial would be audited.
func (c *connections) lookUpCertificate(ctx context.Context, cl *clientv3.Client, s *conclavepb.ClusterStatus) {
	d := certificateDetail(s)
	authDisabled := slices.ContainsFunc(s.GetDetails(), func(d *conclavepb.StatusDetail) bool {
		return d.GetName() == "authentication" && d.GetState() == doctor.None
	})
	mayList := authDisabled || c.user.Load() == "root"
	if d == nil || !mayList || !c.OnTerminal() {
		return
	}
	if known := c.expiringNext.Load(); known != nil && known.expiry == d.GetTime() {
		return
	}

	list, err := conclavepb.NewPKIClient(cl.ActiveConnection()).List(ctx, &conclavepb.ListRequest{})
	if err != nil {
		return // the line then shows the expiry
	}

	found := &memberCertificate{expiry: d.GetTime()}
	for _, r := range list.GetCertificates() {
		if cert.IsSelfIssued(r) && time.Unix(r.GetNotAfter(), 0).UTC().Format(time.RFC3339) == found.expiry {
			found.record = r
		}
	}
	c.expiringNext.Store(found)
}

// describeRenewal replaces the expiry of a certificate that is renewed automatically, unless that is overdue.
func describeRenewal(d *conclavepb.StatusDetail, next *memberCertificate, now time.Time) {
	switch {
	case next == nil || next.record == nil || next.expiry != d.GetTime():
	case cert.RenewalOverdue(next.record, now):
		d.State = doctor.Warning
		d.Text += "; its renewal is overdue"
	default:
		d.State = doctor.OK
		d.Text = "renews automatically"
	}
}
