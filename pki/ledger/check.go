package ledger

import (
	"crypto/sha256"
	"fmt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The checks in this file run when a committed command is applied. All members must reach the same
// result, so a limit cannot change without a new feature level.

// Bounds of commands, which also bound the size of the ledger.
const (
	maxBlob   = 16 << 10 // bytes of a certificate or a sealed key
	maxName   = 256      // bytes of a subject or trust domain
	maxSerial = 20       // bytes, RFC 5280 section 4.1.2.2
	maxBatch  = 64       // certificates recorded by one command

	// maxIssued bounds the inventory. Certificates of members are added beyond it: there are
	// few, and a full inventory must not prevent a renewal.
	maxIssued = 1 << 16
	// maxRevoked bounds the revoked certificates that have not expired.
	maxRevoked = 1 << 16
	// keptRevoked is how many revocations the ledger holds before it drops those of expired
	// certificates.
	keptRevoked = 1 << 13
	// maxInventoryOnly bounds the users whose certificates are valid only if they are in the inventory. A new
	// one replaces the oldest.
	maxInventoryOnly = 1 << 16
	// maxVault bounds the encrypted keys, in bytes, and maxOpeners the keys that open them.
	maxVault   = 256 << 10
	maxOpeners = 256
	// MaxIssuers bounds the length of the chain above a client CA.
	MaxIssuers = 8
	// maxGenerations bounds how often the CAs may be replaced.
	maxGenerations = 1024
)

// reject returns the error for an invalid command. It wraps ErrRejected.
func reject(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRejected, fmt.Sprintf(format, args...))
}

// checkGeneration checks the cluster's first generation of CAs, which also sets the trust domain.
func checkGeneration(g *pb.Generation) error {
	if g.GetTrustDomain() == "" || len(g.GetTrustDomain()) > maxName {
		return reject("trust domain of %d bytes, 1 to %d are possible", len(g.GetTrustDomain()), maxName)
	}
	return checkSizes(g, true)
}

// checkSizes checks that a generation of CAs has the required certificates and keys, and that none is too
// large. Only the first generation contains its encrypted keys; those of later ones are in the vault.
// Only a later generation has a predecessor, which must have signed its peer CA.
func checkSizes(g *pb.Generation, first bool) error {
	later := !first
	parts := []struct {
		name      string
		data      []byte
		required  bool
		forbidden bool
	}{
		{name: "peer CA", data: g.GetPeerCa(), required: true},
		{name: "client CA", data: g.GetClientCa(), required: true},
		{name: "cross-signed peer CA", data: g.GetPeerCaCross(), required: first},
		{name: "peer CA signed by the one before", data: g.GetPeerCaSuccessor(), required: later, forbidden: first},
		{name: "sealed key of the peer CA", data: g.GetSealedPeerKey(), required: first, forbidden: later},
		{name: "sealed key of the client CA", data: g.GetSealedClientKey(), required: first, forbidden: later},
	}

	for _, part := range parts {
		size := len(part.data)
		missing := part.required && size == 0
		unexpected := part.forbidden && size > 0
		if missing || unexpected || size > maxBlob {
			return reject("%s of %d bytes, 1 to %d are possible", part.name, size, maxBlob)
		}
	}

	return checkIssuerChain(g.GetClientCaIssuers())
}

// checkIssuerChain checks the sizes of the external CAs above a client CA.
func checkIssuerChain(issuers [][]byte) error {
	if n := len(issuers); n > MaxIssuers {
		return reject("%d CAs above the client CA, up to %d are possible", n, MaxIssuers)
	}

	for _, ca := range issuers {
		if len(ca) == 0 || len(ca) > maxBlob {
			return reject("CA above the client CA of %d bytes, 1 to %d are possible", len(ca), maxBlob)
		}
	}
	return nil
}

// checkMember checks the record of a member's certificate.
func checkMember(m *pb.CertifiedMember, generations int) error {
	if m.GetId() == 0 {
		return reject("a certified member without an id")
	}
	return checkCertificate(m.GetSerial(), m.GetNotAfter(), m.GetGeneration(), generations)
}

// checkIssued checks the certificates that one command adds to the inventory.
func checkIssued(list []*pb.Issued, generations int) error {
	if len(list) > maxBatch {
		return reject("%d certificates in one command, %d are possible", len(list), maxBatch)
	}

	for _, cert := range list {
		if err := checkInventoryRecord(cert, generations); err != nil {
			return err
		}
	}
	return nil
}

// checkInventoryRecord checks the record of one certificate. Its hash, requester and origin are optional.
func checkInventoryRecord(cert *pb.Issued, generations int) error {
	if err := checkCertificate(cert.GetSerial(), cert.GetNotAfter(), cert.GetGeneration(), generations); err != nil {
		return err
	}

	if n := len(cert.GetSha256()); n != 0 && n != sha256.Size {
		return reject("SHA-256 of %d bytes", n)
	}
	if len(cert.GetBy()) > maxName {
		return reject("issued by a name of %d bytes, up to %d are possible", len(cert.GetBy()), maxName)
	}
	if err := checkOriginSizes(cert.GetOrigin()); err != nil {
		return err
	}

	switch cert.GetProfile() {
	case "peer", "server", "client":
	default:
		return reject("certificate of an unknown profile")
	}
	if cert.GetSubject() == "" || len(cert.GetSubject()) > maxName {
		return reject("subject of %d bytes, 1 to %d are possible", len(cert.GetSubject()), maxName)
	}
	return nil
}

// checkOriginSizes checks the record of where a certificate was issued.
func checkOriginSizes(origin *pb.Origin) error {
	host := origin.GetHost()
	first := origin.GetFirst()

	nameTooLong := len(host.GetName()) > maxName || len(first.GetName()) > maxName
	if len(origin.GetParent()) > maxSerial || nameTooLong {
		return reject("the origin of a certificate has a serial number or a member name that is too long")
	}
	if len(host.GetKey()) > maxName || len(first.GetKey()) > maxName {
		return reject("the origin of a certificate has a host key that is too long")
	}
	return nil
}

// checkCertificate checks the fields that all records of certificates have. CA generations are numbered
// from 1, and generations is how many the ledger has.
func checkCertificate(serial []byte, notAfter int64, generation uint64, generations int) error {
	if err := checkSerialAndExpiry(serial, notAfter); err != nil {
		return err
	}
	if generation == 0 || generation > uint64(generations) {
		return reject("certificate of CA generation %d, the latest is %d", generation, generations)
	}
	return nil
}

func checkSerialAndExpiry(serial []byte, notAfter int64) error {
	if len(serial) == 0 || len(serial) > maxSerial {
		return reject("serial number of %d bytes, 1 to %d are possible", len(serial), maxSerial)
	}
	if notAfter <= 0 {
		return reject("certificate without an end")
	}
	return nil
}

// checkRevoke checks a revocation, which must have exactly one target: a certificate, a user or a member.
func (l *Ledger) checkRevoke(r *pb.Revoke, now int64) error {
	targets := 0
	for _, isSet := range []bool{r.GetCertificate() != nil, r.GetUser() != "", r.GetMember() != 0} {
		if isSet {
			targets++
		}
	}

	switch cert := r.GetCertificate(); {
	case targets != 1:
		return reject("revoke one certificate, or those of a user, or those of a member")
	case now <= 0:
		return reject("revocation without a time")
	case len(r.GetUser()) > maxName:
		return reject("user of %d bytes, 1 to %d are possible", len(r.GetUser()), maxName)
	case cert != nil && cert.GetNameless(): // such a certificate still connects, but identifies no user
		return reject("only the deletion of a user takes names from certificates")
	case len(l.Current().revoked) >= maxRevoked:
		return reject("%d certificates are revoked; wait until some have ended", maxRevoked)
	case cert != nil:
		return checkSerialAndExpiry(cert.GetSerial(), cert.GetNotAfter())
	}
	return nil
}
