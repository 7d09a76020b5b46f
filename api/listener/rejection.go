package listener

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A Cause says why a handshake failed. Its value appears in a metric label and in the log.
type Cause string

// The causes of a lockout.
const (
	CauseExpired           Cause = "expired" // or not yet valid
	CauseRevoked           Cause = "revoked"
	CauseRetiredCA         Cause = "retired_ca"
	CauseUntrusted         Cause = "untrusted"          // any other fault of the client's certificate
	CauseNoCertificate     Cause = "no_certificate"     // only for gRPC clients
	CauseServerCertificate Cause = "server_certificate" // the client rejected it
)

// The causes that port scans and health checks have too.
const (
	CauseAborted Cause = "aborted" // the client disconnected or timed out after its ClientHello
	CauseOther   Cause = "other"
)

// A Rejection describes a failed handshake.
type Rejection struct {
	Cause   Cause
	Address string // without the port
	// Name is the common name in the client's certificate if one of the member's CAs signed it, or else empty.
	// The client has not proved that it has the key.
	Name string
}

const (
	// lockoutLogInterval is the time between two log lines about the same Rejection.
	lockoutLogInterval = 10 * time.Second
	// maxAttributedChain bounds the certificates that are verified only to name a client.
	maxAttributedChain = 5
)

// The TLS alerts that matter here (RFC 8446, section 6).
const (
	alertBadRecordMAC           tls.AlertError = 20
	alertBadCertificate         tls.AlertError = 42
	alertUnsupportedCertificate tls.AlertError = 43
	alertCertificateRevoked     tls.AlertError = 44
	alertCertificateExpired     tls.AlertError = 45
	alertCertificateUnknown     tls.AlertError = 46
	alertUnknownCA              tls.AlertError = 48
	alertDecryptError           tls.AlertError = 51 // also for an invalid signature on a certificate
)

// noCertificateText is an error of package tls that has neither a type nor a variable.
const noCertificateText = "tls: client didn't provide a certificate"

// handshakeError is the error of a TLS handshake, with the state that the handshake had reached.
type handshakeError struct {
	error
	state tls.ConnectionState
}

func (e *handshakeError) Unwrap() error { return e.error }

// presented returns the client's certificates, which may be unverified.
func (e *handshakeError) presented() []*x509.Certificate {
	if failed, ok := errors.AsType[*tls.CertificateVerificationError](e); ok {
		return failed.UnverifiedCertificates
	}
	return e.state.PeerCertificates
}

// reportRejected counts and logs a connection that failed before it reached a server.
func (a *acceptor) reportRejected(c *conn, err error) {
	r := Rejection{Address: fair.Remote(c.RemoteAddr()).Address()}
	r.Cause, r.Name = a.classify(c, err)

	if report := a.mux.opts.Rejected; report != nil && r.Cause != "" {
		report(r)
	}

	a.rejectionLine(r).
		Str("remote-addr", c.RemoteAddr().String()).
		Str("server-name", c.serverName).
		Str("cause", string(r.Cause)).
		Str("cn", r.Name).
		Err(err).
		Msg("rejected connection on client endpoint")
}

// rejectionLine starts a log line, or returns nil. Neither a port scan nor a client that retries constantly
// uses up the lines for other lockouts.
//
//nolint:zerologlint // the caller sends it
func (a *acceptor) rejectionLine(r Rejection) *zerolog.Event {
	switch {
	case r.Cause == "" || r.Cause == CauseAborted:
		return a.log.Debug()
	case r.Cause == CauseOther:
		return a.log.Warn()
	case a.mux.loggedLockouts.Due(fmt.Sprint(r), lockoutLogInterval, time.Now()):
		return a.mux.lockoutLog.Line()
	}
	return nil
}

// classify returns the fields of a Rejection. There is no cause for a port check, or if the member has closed c.
func (a *acceptor) classify(c *conn, err error) (cause Cause, name string) {
	failed, isTLS := errors.AsType[*handshakeError](err)
	switch {
	case errors.Is(err, net.ErrClosed) || errors.Is(err, errStopping) || isProbe(err):
		return "", ""
	case isDisconnect(err) && c.settings == nil:
		return "", ""
	case isDisconnect(err):
		return CauseAborted, ""
	case !isTLS:
		return CauseOther, ""
	}

	switch {
	case failed.clientRejectedServer() && a.socket.role == RoleConsole:
		return CauseOther, "" // browsers do so even after their user has accepted the certificate
	case failed.clientRejectedServer():
		return CauseServerCertificate, ""
	case len(failed.presented()) > 0:
		return a.classifyCertificate(failed, c.settings.ClientCAs)
	case failed.Error() == noCertificateText && c.offersOnlyH2():
		return CauseNoCertificate, ""
	}
	return CauseOther, ""
}

// isDisconnect reports whether the client has closed or reset the connection, or timed out.
func isDisconnect(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "read" || op.Op == "write"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// clientRejectedServer reports whether the client sent an alert about the member's certificate.
func (e *handshakeError) clientRejectedServer() bool {
	op, ok := errors.AsType[*net.OpError](e)
	if !ok {
		return false
	}
	// Package tls uses AlertError only for QUIC. Its private type has the same texts.
	isAlert := func(alert tls.AlertError) bool { return op.Err.Error() == alert.Error() }

	if op.Op == "local error" {
		// In TLS 1.3, OpenSSL 3.0 sends its alert unencrypted, so package tls fails to decrypt it.
		return isAlert(alertBadRecordMAC) && e.state.Version == tls.VersionTLS13
	}
	return slices.ContainsFunc([]tls.AlertError{
		alertBadCertificate, alertUnsupportedCertificate, alertCertificateRevoked, alertCertificateExpired,
		alertCertificateUnknown, alertUnknownCA, alertDecryptError,
	}, isAlert)
}

// classifyCertificate is classify for a client that has presented a certificate.
func (a *acceptor) classifyCertificate(failed *handshakeError, trusted *x509.CertPool) (cause Cause, name string) {
	chain := failed.presented()
	name = chain[0].Subject.CommonName
	ofTrustedCA := !certificate.IsUnknownAuthority(failed) && signedBy(trusted, chain)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](failed)

	switch {
	case !ofTrustedCA && a.signedByRetiredCA(chain[0]):
		return CauseRetiredCA, name
	case !ofTrustedCA:
		return CauseUntrusted, ""
	case errors.Is(failed, certificate.ErrRevoked):
		return CauseRevoked, name
	case isInvalid && invalid.Reason == x509.Expired:
		return CauseExpired, name
	}
	return CauseUntrusted, name
}

func (a *acceptor) signedByRetiredCA(leaf *x509.Certificate) bool {
	if a.mux.opts.RetiredCAs == nil {
		return false
	}
	return slices.ContainsFunc(a.mux.opts.RetiredCAs(), func(ca *x509.Certificate) bool {
		return slices.Equal(leaf.AuthorityKeyId, ca.SubjectKeyId) && leaf.CheckSignatureFrom(ca) == nil
	})
}

// signedBy reports whether a chain leads to one of the roots, now or at either end of its lifetime. Package x509
// checks the dates before the signature, so it reports a forged certificate as expired too.
func signedBy(roots *x509.CertPool, chain []*x509.Certificate) bool {
	if roots == nil {
		return false // Verify would use the system's
	}

	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, ca := range chain[1:min(len(chain), maxAttributedChain)] {
		opts.Intermediates.AddCert(ca)
	}

	leaf := chain[0]
	for _, at := range []time.Time{time.Now(), leaf.NotAfter, leaf.NotBefore} {
		opts.CurrentTime = at
		if _, err := leaf.Verify(opts); err == nil {
			return true
		}
	}
	return false
}
