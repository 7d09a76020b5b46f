package pki

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Calendar returns the dates of the CAs in use. ok is false before the cluster has any.
func (r *Renewer) Calendar() (c calendar.Calendar, ok bool) {
	ring := r.current()
	if ring.roots == nil {
		return c, false
	}

	c = calendarOf(ring.known)
	admission := ring.trust.GetAdmission()
	if admission == nil && r.o.Secret != nil { // the ledger has it only from the first change on
		c.SecretExpiry = r.o.Secret.Admission().Certificate().NotAfter
	}
	if ca, err := x509.ParseCertificate(admission.GetCa()); err == nil {
		c.SecretExpiry = ca.NotAfter
	}
	return c, true
}

func calendarOf(known []*roots) calendar.Calendar {
	c := calendar.Calendar{PeerExpiry: known[len(known)-1].peer.NotAfter}
	for _, g := range known {
		if g.retired {
			continue
		}

		first := firstToExpire(g.clientCA, g.issuers)
		ca := calendar.CA{
			Generation: g.generation, Created: g.created, Distrusted: g.distrusted,
			NotBefore: g.clientCA.NotBefore, NotAfter: first.NotAfter,
		}
		if len(g.issuers) > 0 {
			ca.Company = wording.Printable(cmp.Or(first.Subject.CommonName, first.Subject.String()))
		}
		c.Clients = append(c.Clients, ca)
	}
	return c
}

// clientOf returns a client CA of the calendar with its key.
func (a *authorities) clientOf(ca calendar.CA) *certificate.Authority {
	for _, pair := range a.valid {
		if pair.generation == ca.Generation {
			return pair.client
		}
	}
	panic(fmt.Sprintf("pki: CA generation %d is in the calendar, but has no key", ca.Generation))
}

// serving returns the CA of the members' client ports.
func (a *authorities) serving(now time.Time) *certificate.Authority {
	return a.clientOf(a.calendar.Serving(now))
}

// signing returns the CA of new client and server certificates.
func (a *authorities) signing(now time.Time) *certificate.Authority {
	return a.clientOf(a.calendar.Signing(now))
}

// servingTime returns the time at which the certificate of the client port must be valid. That is now, unless no
// client CA is valid. The member then keeps a certificate that every client rejects for its dates, so that it can
// still start, replicate and replace the CA.
func (k *keyring) servingTime(now time.Time) time.Time {
	return calendarOf(k.known).Serving(now).Nearest(now)
}
