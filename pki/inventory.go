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
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	now := i.r.o.Now()
	all := func(*pb.Issued) bool { return true }
	list := slices.DeleteFunc(records((*cluster).Ledger(), all), func(c *pb.CertificateRecord) bool { return longExpired(c.GetNotAfter(), now) })
	for _, c := range list { // the ledger has the last use only to the hour
		if serial, ok := new(big.Int).SetString(c.GetSerial(), 16); ok {
			c.Seen = max(c.Seen, i.r.seen.lastSeen(serial.Bytes()))
		}
	}
	return &pb.ListResponse{Certificates: list, LoginRules: (*cluster).Ledger().LoginRuleStatus(now.Unix())}, nil
}

// records returns the certificates of the ledger that include selects, ordered by expiry and serial number. It adds
// all revoked certificates that are not in the inventory.
func records(view *ledger.View, include func(*pb.Issued) bool) []*pb.CertificateRecord {
	revoked := view.Revoked()
	var out []*pb.CertificateRecord
	for _, issued := range view.Issued() {
		if !include(issued) {
			continue
		}

		revocation := revoked[string(issued.GetSerial())]
		record := &pb.CertificateRecord{
			Serial: certificate.SerialText(issued.GetSerial()), Profile: issued.GetProfile(), Subject: issued.GetSubject(), NotAfter: issued.GetNotAfter(),
			Member: issued.GetMember(), Revoked: revocation.GetAt(), Nameless: revocation.GetNameless(),
			Generation: issued.GetGeneration(), By: issued.GetBy(), Issued: issued.GetAt(), Seen: issued.GetSeen(),
			Watched:  issued.GetAt() != 0 && issued.GetProfile() == string(certificate.ProfileClient),
			Rejected: rejectionReason(view, issued), LoginRule: issued.GetLogin().GetRule(),
		}

		var offline bool
		if record.IssuedOn, offline = ledger.HostOf(issued); offline {
			record.By = bySecret
		}
		if parent := issued.GetOrigin().GetParent(); parent != nil {
			record.RequestedWith = certificate.SerialText(parent)
		}
		out = append(out, record)
	}

	for _, revocation := range revoked {
		if view.Record(revocation.GetSerial()) == nil {
			out = append(out, &pb.CertificateRecord{Serial: certificate.SerialText(revocation.GetSerial()), NotAfter: revocation.GetNotAfter(), Revoked: revocation.GetAt(), Nameless: revocation.GetNameless()})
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

// rejectionReason returns CertificateRecord.Rejected: the reason for which Renewer.checkGeneration rejects a
// certificate of the inventory, or "".
func rejectionReason(view *ledger.View, issued *pb.Issued) string {
	generation := view.Trust().GetGenerations()[issued.GetGeneration()-1]
	latest, _ := view.Certified(issued.GetMember())
	peerStillInUse := issued.GetProfile() == string(certificate.ProfilePeer) && latest.GetGeneration() <= generation.GetNumber()

	// A distrusted CA's certificate needs a recorded hash. A retired CA's peer certificate is valid until its member has a newer one.
	switch {
	case latest.GetEvicted(), generation.GetDistrusted() != 0 && len(issued.GetSha256()) == 0:
		return "eviction"
	case generation.GetRetired() != 0 && !peerStillInUse:
		return "ca-retired"
	}
	return ""
}
