package pki

import (
	"crypto/sha256"
	"crypto/x509"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/localcert"
)

// Callers that are not users, as the inventory records them.
const (
	bySelf   = "itself" // a member, for its own use
	bySecret = ledger.ByOffline
)

// issuedAt returns the time at which a certificate of the running CAs was issued, in seconds since
// 1970.
func issuedAt(cert *x509.Certificate) int64 { return cert.NotBefore.Add(certificate.Backdate).Unix() }

// record returns the inventory's record of a certificate. by is the caller who requested it.
func record(cert *x509.Certificate, p certificate.Profile, generation uint64, by string) *pb.Issued {
	n, _ := certificate.NameOf(cert) // the zero Name has no member
	sum := sha256.Sum256(cert.Raw)
	return &pb.Issued{
		Serial: cert.SerialNumber.Bytes(), Profile: string(p), Subject: cert.Subject.CommonName, Member: n.Member,
		NotAfter: cert.NotAfter.Unix(), Generation: generation, Sha256: sum[:], By: by, At: issuedAt(cert),
	}
}

// hostOf returns a member with the name that it has in the member table.
func (r *Renewer) hostOf(id uint64) *pb.Host {
	host := &pb.Host{Member: id}
	for _, m := range r.clusterMembers().GetMembers() {
		if m.GetId() == id {
			host.Name = ledger.HostName(m.GetName())
		}
	}
	return host
}

// ownHost returns this member's host, as the origin of a certificate.
func (r *Renewer) ownHost() *pb.Host {
	host := r.hostOf(r.o.Member)
	host.Key = r.recipient()
	return host
}

// parentOf returns the serial number by which an eviction traces what a caller obtains. For a command on this
// host it is the member's own, because every eviction revokes what descends from a certificate outside the inventory.
func (r *Renewer) parentOf(view *ledger.View, caller []byte) []byte {
	if own, ok := view.Certified(r.o.Member); ok && view.Record(caller) == nil && localcert.HasSerial(r.o.DataDir, caller) {
		return own.GetSerial()
	}
	return caller
}

// signedRecord is record for a certificate that this member signed for a caller.
func (r *Renewer) signedRecord(c Cluster, cert *x509.Certificate, p certificate.Profile, generation uint64, by ledger.Caller) *pb.Issued {
	i := record(cert, p, generation, truncateName(by.Name))
	view := c.Ledger()
	i.Replaces = view.Record(by.Replaces).GetSerial()
	i.Origin = view.OriginOf(i, r.ownHost(), r.parentOf(view, by.Serial))
	return i
}
