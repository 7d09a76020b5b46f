package validity

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// The problems of CAs that have expired, or are not valid yet.
const (
	PeerCAInvalid problem.Code = "peer-ca-invalid"
	SecretInvalid problem.Code = "secret-invalid"
	ownCAExpired  problem.Code = "own-ca-expired"
)

// Procedure is where the documentation describes a recovery with new CAs.
const Procedure = "docs/recovery.md#every-ca-has-expired"

// CheckPeerCA returns a problem that ends with the given remedies if no member can start with these CAs.
func CheckPeerCA(trust *conclavepb.Trust, now time.Time, remedies ...problem.Remedy) error {
	peer, _, err := pki.DatesOf(trust, now)
	if err != nil {
		return err
	}
	return check(PeerCAInvalid, "the peer CA", peer, now, remedies)
}

// CheckRestored is CheckPeerCA for a restore that keeps the CAs. replace says how to restore without them.
func CheckRestored(trust *conclavepb.Trust, now time.Time, replace string) error {
	err := CheckPeerCA(trust, now,
		problem.Do("if the members still have their data directories, recover from those, which loses no write (%s)", Procedure),
		problem.Do("otherwise %s", replace))
	if err != nil {
		return fmt.Errorf("no member could start with the CAs of the backup: %w", err)
	}
	return nil
}

// CheckSecret returns a problem if a host without certificates cannot start with the secret from a file.
func CheckSecret(secret *vault.Secret, path string, now time.Time) error {
	cert := secret.Admission().Certificate()
	ca := calendar.CA{NotBefore: cert.NotBefore, NotAfter: cert.NotAfter}
	return check(SecretInvalid, "the CA in --cluster-secret-file "+path, ca, now, []problem.Remedy{
		problem.Do("if the cluster has a newer secret, copy it to this host"),
		problem.Do("if the cluster is running with this secret, replace it, and copy the new file to the hosts").
			Run("cluster-secret", "rotate", "--out", "cluster.secret.new"),
		problem.Do("to restore a backup whose CAs are still valid, keep this secret, and restore each member, with its flags").
			RunOnHost("conclave", "snapshot", "restore", "BACKUP", "--keep-cas"),
		problem.Do("for a new cluster, or a restore with new CAs (--restore-cas new), generate one secret for all hosts").
			RunOnHost("conclave", "cluster-secret", "new", "--out", "cluster.secret.new"),
	})
}

// CheckOwnCA returns a problem if the CA in --ca-dir, or one above it, has expired.
func CheckOwnCA(ca *certificate.Authority, dir string, now time.Time) error {
	for _, cert := range append([]*x509.Certificate{ca.Certificate()}, ca.Issuers()...) {
		if !now.Before(cert.NotAfter) {
			expired := problem.New(ownCAExpired, "--ca-dir %s: CA %q expired at %s, so no certificate can be issued or renewed",
				dir, cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.RFC3339))
			return expired.With(health.ReplaceOwnCA)
		}
	}
	return nil
}

// ClientWarning returns a warning if members would start with these CAs, but could serve no clients. Otherwise, and
// if there are no CAs, it returns "".
func ClientWarning(trust *conclavepb.Trust, now time.Time) string {
	peer, client, err := pki.DatesOf(trust, now)
	if err != nil || !peer.ValidAt(now) || client.ValidAt(now) {
		return ""
	}
	return describe("the client CA", client, now) + `: members start, but serve no clients. If the clock is right, start them, ` +
		`and run "conclave cert ca rotate --data-dir DIR --cluster-secret-file FILE" on one member's host`
}

// check puts the remedies that change nothing before the given ones.
func check(code problem.Code, name string, ca calendar.CA, now time.Time, remedies []problem.Remedy) error {
	if ca.ValidAt(now) {
		return nil
	}

	p := problem.New(code, "%s", describe(name, ca, now)).Wrap(certificate.ErrClock)
	p = p.With(problem.Do("if this clock is wrong, correct it, and try again"))
	if now.Before(ca.NotBefore) {
		p = p.With(problem.Do("if a clock was ahead when the CA was created, wait until %s, and try again", format(ca.NotBefore)))
	}
	return p.With(remedies...)
}

func describe(name string, ca calendar.CA, now time.Time) string {
	if now.Before(ca.NotBefore) {
		return fmt.Sprintf("%s is not valid before %s, and this host's clock shows %s", name, format(ca.NotBefore), format(now))
	}
	return fmt.Sprintf("%s expired at %s, and this host's clock shows %s", name, format(ca.NotAfter), format(now))
}

func format(t time.Time) string { return t.UTC().Format(time.RFC3339) }
