package cert

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/verdict"
)

// relativeTime formats a Unix time for a terminal. Zero is empty.
func relativeTime(seconds int64, now time.Time) string {
	if seconds == 0 {
		return ""
	}
	return printing.Relative(time.Unix(seconds, 0), now)
}

// isMemberCert reports whether a certificate has the default name of a member's, which pads the ID
// with zeros.
func isMemberCert(r *pb.CertificateRecord) bool {
	return r.GetMember() != 0 && r.GetSubject() == fmt.Sprintf("member %016x", r.GetMember())
}

// certificateTable is cert list for a terminal.
func certificateTable(list []*pb.CertificateRecord, names printing.Names, now time.Time) *term.Table {
	t := term.NewTable(
		term.Column{Name: "name", Wrap: true}, term.Column{Name: "profile", Drop: 1}, term.Column{Name: "status"}, term.Column{Name: "expires"},
		term.Column{Name: "last seen", Drop: 3}, term.Column{Name: "issued by", Wrap: true, Drop: 2},
		term.Column{Name: "issued on", Drop: 4}, term.Column{Name: "serial"},
	)

	nameOf := func(r *pb.CertificateRecord) string {
		if isMemberCert(r) {
			return names.Of(r.GetMember())
		}
		return r.GetSubject()
	}

	// Certificates that expire in the same hour are sorted by name.
	const hour = int64(time.Hour / time.Second)
	list = slices.SortedStableFunc(slices.Values(list), func(a, b *pb.CertificateRecord) int {
		return cmp.Or(cmp.Compare(a.GetNotAfter()/hour, b.GetNotAfter()/hour), cmp.Compare(nameOf(a), nameOf(b)), cmp.Compare(a.GetProfile(), b.GetProfile()))
	})

	for _, r := range list {
		name := nameOf(r)
		host := r.GetIssuedOn().GetName()
		seen := relativeTime(r.GetSeen(), now)
		if id := r.GetIssuedOn().GetMember(); host == "" && id != 0 {
			host = names.Of(id)
		}
		switch {
		case seen == "" && r.GetWatched():
			seen = "never"
		case seen != "" && now.Unix()-r.GetSeen() < hour: // recorded only to the hour
			seen = "recently"
		}

		_, status := certificateStatus(r, now)
		expires := relativeTime(r.GetNotAfter(), now)
		_, isMember := names[r.GetMember()]
		switch renews := isMember && status.Value == "valid" && isNewestOfMember(r, list); {
		case renews && RenewalOverdue(r, now):
			status = term.Warn.Text("overdue")
		case renews:
			expires = "auto-renews"
		}
		t.Row(name, r.GetProfile(), status, expires, seen, r.GetBy(), host, r.GetSerial())
	}
	return t
}

// IsSelfIssued reports whether a member has issued a certificate for itself, and so renews it.
func IsSelfIssued(r *pb.CertificateRecord) bool {
	return isMemberCert(r) && r.GetBy() == "itself" && r.GetIssued() != 0
}

// RenewalOverdue reports whether less than 30% of a certificate's lifetime is left. Renewal is due at a third.
func RenewalOverdue(r *pb.CertificateRecord, now time.Time) bool {
	return r.GetNotAfter()-now.Unix() < (r.GetNotAfter()-r.GetIssued())*3/10
}

// isNewestOfMember reports whether a member has issued a certificate for itself, and has not replaced it.
func isNewestOfMember(r *pb.CertificateRecord, list []*pb.CertificateRecord) bool {
	return IsSelfIssued(r) && !slices.ContainsFunc(list, func(other *pb.CertificateRecord) bool {
		sameUse := other.GetMember() == r.GetMember() && other.GetProfile() == r.GetProfile()
		return sameUse && IsSelfIssued(other) && other.GetIssued() > r.GetIssued()
	})
}

// tokenTable is join-token list for a terminal.
func tokenTable(list []*pb.JoinToken, now time.Time) *term.Table {
	t := term.NewTable(
		term.Column{Name: "id"}, term.Column{Name: "for", Wrap: true}, term.Column{Name: "status"},
		term.Column{Name: "expires"}, term.Column{Name: "created by", Drop: 1},
	)

	for _, token := range list {
		holder := "user " + token.GetUser()
		status := term.Good.Text("unused")
		if token.GetUser() == "" {
			holder = "member " + token.GetName()
		}
		switch {
		case token.GetRevoked() != 0:
			status = term.Bad.Text("revoked")
		case token.GetUsed() != 0:
			status = term.Plain.Text("used " + relativeTime(token.GetUsed(), now))
		case token.GetNotAfter() <= now.Unix():
			status = term.Warn.Text("expired")
		}
		t.Row(hex.EncodeToString(token.GetId()), holder, status, relativeTime(token.GetNotAfter(), now), token.GetBy())
	}
	return t
}

// showTrust is trustText for a terminal.
func showTrust(w io.Writer, t *pb.TrustResponse, names printing.Names, notice, next string, now time.Time) error {
	cas := term.NewTable(
		term.Column{Name: "ca"}, term.Column{Name: "status", Wrap: true}, term.Column{Name: "created"}, term.Column{Name: "expires"},
		term.Column{Name: "certificates", Right: true}, term.Column{Name: "root", Wrap: true, OmitEmpty: true},
	)
	for i, ca := range t.GetCas() {
		state := caState(ca, i == len(t.GetCas())-1)
		color := cmp.Or(map[string]term.Color{"active": term.Good, "retired": term.Faint}[state], term.Warn)
		cas.Row(ca.GetGeneration(), color.Text(state), relativeTime(ca.GetCreated(), now), relativeTime(ca.GetNotAfter(), now), ca.GetCertificates(), ca.GetRoot())
	}

	members := term.NewTable(term.Column{Name: "member"}, term.Column{Name: "ca"}, term.Column{Name: "host key", Wrap: true})
	byName := func(a, b *pb.MemberTrust) int { return cmp.Compare(names.Of(a.GetId()), names.Of(b.GetId())) }
	for _, m := range slices.SortedFunc(slices.Values(t.GetMembers()), byName) {
		key := term.Plain.Text("yes")
		if !m.GetHostKey() {
			key = term.Warn.Text("not registered; keep the secret or key that it started with")
		}
		members.Row(names.Of(m.GetId()), m.GetGeneration(), key)
	}

	secret := "none; hosts join with a token"
	recovery := "none"
	if t.GetSecret() != 0 {
		secret = secretState(t, relativeTime(t.GetSecret(), now), notice, now)
	}
	if t.GetRecoveryKey() != 0 {
		recovery = "created " + relativeTime(t.GetRecoveryKey(), now)
	}
	if next != "" {
		next = "\n" + next + "\n"
	}

	return cmp.Or(cas.Print(w), term.Fprint(w, "\n"), members.Print(w),
		term.Fprint(w, "\nCluster secret: ", secret, "\nRecovery key:   ", recovery, "\n", next))
}

// showVerifyResult is the result of cert verify for a terminal.
func showVerifyResult(w io.Writer, v *verdict.Verdict, summary string) error {
	t := term.NewTable(term.Column{Name: "status"}, term.Column{Name: "check"}, term.Column{Name: "details", Wrap: true})
	for _, f := range v.Findings {
		color := cmp.Or(map[string]term.Color{verdict.OK: term.Good, verdict.Failed: term.Bad}[f.State], term.Warn)
		t.Row(color.Text(f.State), f.Check, strings.TrimSpace(f.Text))
	}
	color := term.Bad
	if v.Good {
		color = term.Good
	}
	return cmp.Or(t.Print(w), term.Fprint(w, "\n", color.Text(summary), "\n"))
}
