package pki

import (
	"cmp"
	"context"
	"math/big"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// List returns the certificates that the cluster knows of.
func (i *Issuer) List(context.Context, *pb.ListRequest) (*pb.ListResponse, error) {
	box := i.r.cluster.Load()
	if box == nil {
		return nil, errJustFormed
	}
	now := i.r.o.Now()
	all := func(*pb.Issued) bool { return true }
	list := slices.DeleteFunc(records((*box).Ledger(), all), func(c *pb.CertificateRecord) bool { return longExpired(c.GetNotAfter(), now) })
	for _, c := range list { // the ledger has the last use only to the hour
		if serial, ok := new(big.Int).SetString(c.GetSerial(), 16); ok {
			c.Seen = max(c.Seen, i.r.seen.at(serial.Bytes()))
		}
	}
	return &pb.ListResponse{Certificates: list, LoginRules: (*box).Ledger().LoginRuleStatus(now.Unix())}, nil
}

// records returns the wanted certificates of the ledger, ordered by expiry and serial number. They include
// all revoked ones that are not in the inventory.
func records(view *ledger.View, wanted func(*pb.Issued) bool) []*pb.CertificateRecord {
	revoked := view.Revoked()
	var out []*pb.CertificateRecord
	for _, i := range view.Issued() {
		if !wanted(i) {
			continue
		}

		r := revoked[string(i.GetSerial())]
		c := &pb.CertificateRecord{
			Serial: certificate.SerialText(i.GetSerial()), Profile: i.GetProfile(), Subject: i.GetSubject(), NotAfter: i.GetNotAfter(),
			Member: i.GetMember(), Revoked: r.GetAt(), Nameless: r.GetNameless(),
			Generation: i.GetGeneration(), By: i.GetBy(), Issued: i.GetAt(), Seen: i.GetSeen(),
			Watched:  i.GetAt() != 0 && i.GetProfile() == string(certificate.ProfileClient),
			Rejected: rejected(view, i), LoginRule: i.GetLogin().GetRule(),
		}

		var offline bool
		if c.IssuedOn, offline = ledger.HostOf(i); offline {
			c.By = bySecret
		}
		if parent := i.GetOrigin().GetParent(); parent != nil {
			c.RequestedWith = certificate.SerialText(parent)
		}
		out = append(out, c)
	}

	for _, r := range revoked {
		if view.Record(r.GetSerial()) == nil {
			out = append(out, &pb.CertificateRecord{Serial: certificate.SerialText(r.GetSerial()), NotAfter: r.GetNotAfter(), Revoked: r.GetAt(), Nameless: r.GetNameless()})
		}
	}

	slices.SortFunc(out, func(a, b *pb.CertificateRecord) int {
		return cmp.Or(cmp.Compare(a.GetNotAfter(), b.GetNotAfter()), cmp.Compare(a.GetSerial(), b.GetSerial()))
	})
	return out
}

// longExpired reports whether a certificate expired more than a day ago. The ledger may keep its
// record for longer, but lists leave it out.
func longExpired(notAfter int64, now time.Time) bool {
	return notAfter < now.Add(-24*time.Hour).Unix()
}

// rejected returns CertificateRecord.Rejected: the reason for which Renewer.checkGeneration rejects a
// certificate of the inventory, or "".
func rejected(view *ledger.View, i *pb.Issued) string {
	g := view.Trust().GetGenerations()[i.GetGeneration()-1]
	latest, _ := view.Certified(i.GetMember())
	switch {
	case latest.GetEvicted(), g.GetDistrusted() != 0 && len(i.GetSha256()) == 0:
		return "eviction"
	case g.GetRetired() != 0 && (i.GetProfile() != string(certificate.ProfilePeer) || latest.GetGeneration() > g.GetNumber()):
		return "ca-retired"
	}
	return ""
}
