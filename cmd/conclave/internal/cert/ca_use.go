package cert

import (
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	restartReason = "Go programs reread their certificate but not ca.pem, and the cluster cannot detect that.\n"
	restartBefore = restartReason + "Restart each one after its renewal and before you retire the old CAs, even if it is listed as replaced."
	restartAfter  = restartReason + "Restart each one that has not restarted since it got the new ca.pem, or it cannot reconnect."
)

// The headings of the certificates of old CAs.
const (
	headingReplaced   = "Replaced, and no longer in use:"
	headingUnused     = "Never used (renew those that you need):"
	headingUnknown    = "Use unknown (check that each was renewed and its program restarted):"
	headingNotRenewed = "In use, and not renewed (renew each, then restart its program):"
	headingRenewed    = "In use, although renewed (restart its program, unless that reloads the files):"
)

func runCAStatus(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	t, err := pb.NewPKIClient(cl.ActiveConnection()).Trust(ctx, &pb.TrustRequest{}, client.WaitForReady)
	if err != nil {
		return ExplainError(err)
	}

	var next string
	if len(t.GetCas()) > 1 && !retired(t) {
		next = oldCertificatesText(t.GetOldCertificates())
	}
	return printTrust(s, cl, t, next)
}

// printRetirement shows what retiring the old CAs would do.
func printRetirement(s *session.Session, r *pb.RetireCAResponse) {
	for _, text := range r.GetTrust().GetWarnings() {
		session.Warn(s.CLI, text)
	}
	fmt.Fprintln(s.CLI.App.ErrWriter, oldCertificatesText(r.GetCertificates()))
}

// oldCertificatesText lists certificates by their use. The urgent ones come last, where a long list does not hide them.
func oldCertificatesText(list []*pb.CertificateRecord) string {
	if len(list) == 0 {
		return restartBefore
	}

	groups := map[string][]*pb.CertificateRecord{}
	for _, r := range list {
		heading := headingOf(r)
		groups[heading] = append(groups[heading], r)
	}

	var b strings.Builder
	fmt.Fprintln(&b, "These certificates will no longer be trusted once their CAs are retired.")
	for _, heading := range []string{headingReplaced, headingUnused, headingUnknown, headingNotRenewed, headingRenewed} {
		if len(groups[heading]) > 0 {
			fmt.Fprintf(&b, "\n%s\n", heading)
		}
		for _, r := range groups[heading] {
			b.WriteString(useLine(r))
		}
	}
	return b.String() + "\n" + restartBefore
}

// warnUntrusted lists those certificates of retired CAs on which a client may depend.
func warnUntrusted(s *session.Session, list []*pb.CertificateRecord) {
	var lines strings.Builder
	for _, r := range list {
		if r.GetUse() != pb.UseReplaced && r.GetUse() != pb.UseUnused {
			lines.WriteString(useLine(r))
		}
	}

	if lines.Len() > 0 {
		fmt.Fprintf(s.CLI.App.ErrWriter, "Warning: these certificates are no longer trusted, so clients that still use them are cut off:\n%s"+
			"Restart each client whose files were renewed. Issue new certificates to the others that should have access.\n", &lines)
	}
}

func useLine(r *pb.CertificateRecord) string {
	return fmt.Sprintf("  %s%s, expires %s, serial %s\n", certificateText(r), comma(lastUse(r)), formatTime(r.GetNotAfter()), r.GetSerial())
}

func headingOf(r *pb.CertificateRecord) string {
	switch r.GetUse() {
	case pb.UseReplaced:
		return headingReplaced
	case pb.UseUnused:
		return headingUnused
	case pb.UseConnected, pb.UseUsed:
		if r.GetRenewed() {
			return headingRenewed
		}
		return headingNotRenewed
	}
	return headingUnknown
}

func lastUse(r *pb.CertificateRecord) string {
	switch {
	case r.GetUse() == pb.UseConnected:
		return "connected now"
	case r.GetUse() == pb.UseReplaced:
		return "replaced"
	case r.GetSeen() != 0:
		return "last seen " + formatTime(r.GetSeen())
	}
	return ""
}
