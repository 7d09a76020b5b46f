package certuse

import (
	"cmp"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// tracked reports whether the members see the uses of a certificate. Below feature level 4, records have no dates.
func tracked(i *pb.Issued) bool {
	return i.GetProfile() == string(certificate.ProfileClient) && i.GetAt() != 0
}

// predecessor returns the certificate that i renews, or nil: the one that it overwrote, or else the one that
// requested it. Any other certificate of the user may be that of another host.
func predecessor(view *ledger.View, issued *pb.Issued) *pb.Issued {
	serial := issued.GetReplaces()
	if len(serial) == 0 {
		serial = issued.GetOrigin().GetParent()
	}

	parent := view.Record(serial)
	if tracked(parent) && parent.GetSubject() == issued.GetSubject() {
		return parent
	}
	return nil
}

// historiesOf returns the histories of the tracked certificates, by serial number.
func historiesOf(view *ledger.View) map[string]*history {
	records := slices.DeleteFunc(view.Issued(), func(i *pb.Issued) bool { return !tracked(i) })
	slices.SortFunc(records, func(a, b *pb.Issued) int {
		return cmp.Or(cmp.Compare(a.GetAt(), b.GetAt()), cmp.Compare(a.GetLogin().GetNumber(), b.GetLogin().GetNumber()))
	})

	histories := make(map[string]*history, len(records))
	for _, i := range records {
		revoked := view.Status(i.GetSerial(), i.GetSubject()) != ledger.Valid
		retired := view.Trust().GetGenerations()[i.GetGeneration()-1].GetRetired() != 0
		histories[string(i.GetSerial())] = &history{Issued: i, rejected: revoked || retired}
	}

	// Record when each certificate was last renewed. A login renews the previous login of the same caller.
	type caller struct{ rule, claims string }
	lastLogin := map[caller]*pb.Issued{}
	for _, i := range records {
		previous := predecessor(view, i)
		if login := i.GetLogin(); login != nil {
			key := caller{login.GetRule(), string(login.GetCaller())}
			previous = lastLogin[key]
			lastLogin[key] = i
		}

		if h := histories[string(previous.GetSerial())]; h != nil {
			h.renewed = i.GetAt()
		}
	}
	return histories
}
