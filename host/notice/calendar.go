package notice

import (
	"crypto/x509"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// expiryNotice is how early the expiry of a CA is announced. That of a short-lived one is announced in its last third.
	expiryNotice = 90 * 24 * time.Hour
	// rotationLimit is how long a rotation may stay unfinished without a warning.
	rotationLimit = 30 * 24 * time.Hour
)

// CAs has the dates of the built-in CAs, and what a command on this host needs to replace them.
type CAs struct {
	calendar.Calendar
	DataDir string
	// KeyFlag, such as --host-key-file, and KeyFile name a key that decrypts the CA keys.
	KeyFlag, KeyFile string
}

// Notices returns what the operator must do next about the CAs, and about the cluster secret.
func (c CAs) Notices(now time.Time) (all []*Notice) {
	if now.After(c.PeerExpiry) { // all other remedies are rotations, which need the peer CA
		return []*Notice{health.PeerCAExpired.New(health.Args{"time": utc(c.PeerExpiry)}).Notice()}
	}

	// Each step hides those after it: retiring the old CAs is bad advice while the newest is about to expire.
	for _, check := range []func(time.Time) *Notice{c.outage, c.newestExpiring, c.oldExpiring, c.unfinished} {
		if n := check(now); n != nil {
			all = append(all, n)
			break
		}
	}

	if !c.SecretExpiry.IsZero() && c.SecretExpiry.Sub(now) < expiryNotice {
		all = append(all, c.secretExpiring(now))
	}
	return all
}

func (c CAs) secretExpiring(now time.Time) *Notice {
	expiring := health.SecretExpiring.New(health.Args{"time": utc(c.SecretExpiry)})
	if now.After(c.SecretExpiry) {
		expiring.Message = "the CA in the cluster secret expired at " + utc(c.SecretExpiry) + ", so the secret admits no new host"
	}
	return expiring.Notice()
}

// outage returns why no client CA can sign, or nil if one can.
func (c CAs) outage(now time.Time) *Notice {
	ca := c.Signing(now)
	switch {
	case ca.ValidAt(now):
		return nil
	case now.Before(ca.NotBefore):
		return health.ClientCAEarly.New(health.Args{"time": utc(ca.NotBefore)}).Notice()
	}
	return health.ClientCAExpired.New(health.Args{"time": utc(ca.NotAfter), "dir": c.DataDir, "flag": c.KeyFlag, "key": c.KeyFile}).Notice()
}

func (c CAs) newestExpiring(now time.Time) *Notice {
	ca := c.Newest()
	switch {
	case ca.Company != "" && expiresSoon(ca, now):
		return health.CompanyCAExpiring.New(health.Args{"generation": ca.Generation, "time": utc(ca.NotAfter), "name": strconv.Quote(ca.Company)}).Notice()
	case expiresSoon(ca, now):
		return health.CAExpiring.New(health.Args{"generation": ca.Generation, "time": utc(ca.NotAfter)}).Notice()
	case c.PeerExpiry.Sub(now) >= expiryNotice:
		return nil
	}

	// A company's CA can outlast the peer CA. A plain rotation would replace it with a self-signed one.
	expiring := health.CAExpiring.New(health.Args{"generation": ca.Generation, "time": utc(c.PeerExpiry)})
	if ca.Company != "" {
		expiring.Remedies = health.CompanyCAExpiring.Remedies
	}
	return expiring.Notice()
}

func (c CAs) oldExpiring(now time.Time) *Notice {
	for _, ca := range c.Clients[:len(c.Clients)-1] {
		if ca.ValidAt(now) && expiresSoon(ca, now) {
			return health.OldCAExpiring.New(health.Args{"generation": ca.Generation, "time": utc(ca.NotAfter)}).Notice()
		}
	}
	return nil
}

func (c CAs) unfinished(now time.Time) *Notice {
	if len(c.Clients) == 1 || now.Sub(c.Clients[1].Created) < rotationLimit {
		return nil
	}
	return health.RotationUnfinished.New(health.Args{"generation": c.Clients[0].Generation, "time": utc(c.Clients[1].Created)}).Notice()
}

func expiresSoon(ca calendar.CA, now time.Time) bool {
	return ca.NotAfter.Sub(now) < min(expiryNotice, ca.NotAfter.Sub(ca.Created)/3)
}

// CAFiles announces the expiry of the CAs among the operator's own certificates.
func CAFiles(inUse []*x509.Certificate, now time.Time) (all []*Notice) {
	for i, cert := range inUse {
		soon := cert.NotAfter.Sub(now) < expiryNotice && certificate.ExpiresSoon(cert, now)
		if cert.IsCA && soon && !slices.ContainsFunc(inUse[:i], cert.Equal) {
			args := health.Args{"name": strconv.Quote(cert.Subject.CommonName), "time": utc(cert.NotAfter)}
			all = append(all, health.CAFileExpiring.New(args).Notice())
		}
	}
	return all
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC3339) }
