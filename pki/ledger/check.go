package ledger

import (
	"crypto/sha256"
	"fmt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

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
	// certificates, from OriginLevel on.
	keptRevoked = 1 << 13
	// maxNoted bounds the users whose certificates are valid only if they are in the inventory. A new
	// one replaces the oldest.
	maxNoted = 1 << 16
	// maxVault bounds the encrypted keys, in bytes, and maxOpeners the keys that open them.
	maxVault   = 256 << 10
	maxOpeners = 256
	// MaxIssuers bounds the length of the chain above a client CA.
	MaxIssuers = 8
	// maxGenerations bounds how often the CAs may be replaced.
	maxGenerations = 1024
)

func reject(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRejected, fmt.Sprintf(format, args...))
}

func checkGeneration(g *pb.Generation) error {
	if g.GetTrustDomain() == "" || len(g.GetTrustDomain()) > maxName {
		return reject("trust domain of %d bytes, 1 to %d are possible", len(g.GetTrustDomain()), maxName)
	}
	return checkSizes(g, true)
}

// checkSizes checks the parts of a generation. The first one has sealed keys of its own. Later
// ones have a certificate from the CA before them.
func checkSizes(g *pb.Generation, first bool) error {
	for _, part := range []struct {
		name         string
		data         []byte
		needed, none bool
	}{
		{"peer CA", g.GetPeerCa(), true, false},
		{"client CA", g.GetClientCa(), true, false},
		{"cross-signed peer CA", g.GetPeerCaCross(), first, false},
		{"peer CA signed by the one before", g.GetPeerCaSuccessor(), !first, first},
		{"sealed key of the peer CA", g.GetSealedPeerKey(), first, !first},
		{"sealed key of the client CA", g.GetSealedClientKey(), first, !first},
	} {
		switch n := len(part.data); {
		case part.needed && n == 0, n > maxBlob, part.none && n > 0:
			return reject("%s of %d bytes, 1 to %d are possible", part.name, n, maxBlob)
		}
	}
	if n := len(g.GetClientCaIssuers()); n > MaxIssuers {
		return reject("%d CAs above the client CA, up to %d are possible", n, MaxIssuers)
	}
	for _, ca := range g.GetClientCaIssuers() {
		if len(ca) == 0 || len(ca) > maxBlob {
			return reject("CA above the client CA of %d bytes, 1 to %d are possible", len(ca), maxBlob)
		}
	}
	return nil
}

func checkMember(m *pb.CertifiedMember, generations int) error {
	if m.GetId() == 0 {
		return reject("a certified member without an id")
	}
	return checkCertificate(m.GetSerial(), m.GetNotAfter(), m.GetGeneration(), generations)
}

func checkIssued(list []*pb.Issued, generations int) error {
	if len(list) > maxBatch {
		return reject("%d certificates in one command, %d are possible", len(list), maxBatch)
	}
	for _, i := range list {
		if err := checkCertificate(i.GetSerial(), i.GetNotAfter(), i.GetGeneration(), generations); err != nil {
			return err
		}
		if n := len(i.GetSha256()); n != 0 && n != sha256.Size {
			return reject("SHA-256 of %d bytes", n)
		}
		if len(i.GetBy()) > maxName {
			return reject("issued by a name of %d bytes, up to %d are possible", len(i.GetBy()), maxName)
		}
		if o := i.GetOrigin(); len(o.GetParent()) > maxSerial || len(o.GetHost().GetName()) > maxName || len(o.GetFirst().GetName()) > maxName {
			return reject("the origin of a certificate has a serial number or a member name that is too long")
		}
		if o := i.GetOrigin(); len(o.GetHost().GetKey()) > maxName || len(o.GetFirst().GetKey()) > maxName {
			return reject("the origin of a certificate has a host key that is too long")
		}
		switch i.GetProfile() {
		case "peer", "server", "client":
		default:
			return reject("certificate of an unknown profile")
		}
		if i.GetSubject() == "" || len(i.GetSubject()) > maxName {
			return reject("subject of %d bytes, 1 to %d are possible", len(i.GetSubject()), maxName)
		}
	}
	return nil
}

func checkCertificate(serial []byte, notAfter int64, generation uint64, generations int) error {
	switch {
	case len(serial) == 0 || len(serial) > maxSerial:
		return reject("serial number of %d bytes, 1 to %d are possible", len(serial), maxSerial)
	case notAfter <= 0:
		return reject("certificate without an end")
	case generation == 0 || generation > uint64(generations):
		return reject("certificate of CA generation %d, the latest is %d", generation, generations)
	}
	return nil
}

func (l *Ledger) checkRevoke(r *pb.Revoke, now int64) error {
	given := 0
	for _, is := range []bool{r.GetCertificate() != nil, r.GetUser() != "", r.GetMember() != 0} {
		if is {
			given++
		}
	}
	switch c := r.GetCertificate(); {
	case given != 1:
		return reject("revoke one certificate, or those of a user, or those of a member")
	case now <= 0:
		return reject("revocation without a time")
	case len(r.GetUser()) > maxName:
		return reject("user of %d bytes, 1 to %d are possible", len(r.GetUser()), maxName)
	case c != nil && c.GetNameless():
		return reject("only the deletion of a user takes names from certificates")
	case len(l.current().revoked) >= maxRevoked:
		return reject("%d certificates are revoked; wait until some have ended", maxRevoked)
	case c != nil:
		return checkCertificate(c.GetSerial(), c.GetNotAfter(), 1, 1)
	}
	return nil
}
