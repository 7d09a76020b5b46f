package recovery

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/validity"
)

// chooseCAs reports whether the new cluster gets new CAs, or else what is wrong with those that it keeps.
//
// No member can start without a valid peer CA. But new CAs lock out every client, and the clock may only be wrong,
// so the operator must choose them, by passing a new secret. Such a secret also cannot be one that has leaked.
func (m stoppedMember) chooseCAs(o Options) (newCAs bool, warning string, err error) {
	trust, err := pki.StoredTrust(m.Dir.Path)
	if errors.Is(err, pki.ErrNoMirror) {
		return false, "", nil
	}
	if err != nil {
		return false, "", err
	}

	invalid := m.CheckPeerCA(trust)
	if !problem.Is(invalid, validity.PeerCAInvalid) || o.forced {
		return false, validity.ClientWarning(trust, m.Now()), invalid
	}

	secret, err := m.Secret()
	if secret == nil || secret.TrustDomain() == trust.GetGenerations()[0].GetTrustDomain() {
		return false, "", cmp.Or(err, invalid)
	}
	return true, "", m.CheckSecretDates()
}

// peerClient returns a client for the other members. Without a valid CA it trusts none of them, and learns only
// which accept connections.
func (m stoppedMember) peerClient(newCAs bool) (*host.Client, error) {
	if newCAs {
		return m.ClientWith(&tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}), nil
	}
	return m.Client(m.ID.Plan())
}
