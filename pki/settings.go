package pki

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"github.com/conclave-kv/conclave/pki/filetls"
)

// Settings are the TLS settings of a member. A Renewer implements them for certificates of the
// built-in CA, and a filetls.TLS for the operator's own. All methods are safe for concurrent use.
//
// The configurations follow renewals automatically. So a listener gets its configuration once, and a
// dialer at each dial. Callers may clone them and set NextProtos or, for dialing, ServerName.
type Settings interface {
	// PeerServer returns the settings of the peer port, nil for plaintext.
	PeerServer() *tls.Config
	// PeerClient returns the settings for dialing the member id, or any member if id is 0; nil means
	// plaintext. If ServerName is empty, the dialer sets it to the host it dials.
	PeerClient(id uint64) *tls.Config
	// ClientServer returns the settings of the client port, nil for plaintext.
	ClientServer() *tls.Config
	// PeerID returns the ID that the other side of a peer connection has proved. The error wraps ErrUnnamed
	// if certificates name no members. The ID that the other side claims in the session's handshake is then
	// trusted.
	PeerID(tls.ConnectionState) (uint64, error)
	// Refusal returns why a peer connection must not be served although its TLS handshake succeeded,
	// nil if it may be. The acceptor must call it before it reads anything, send the text, and close
	// the connection.
	Refusal(tls.ConnectionState) error
	// PeerRevoked and ClientRevoked return why an open connection of that port must end: one of
	// the certificates that the other side showed was revoked since. They are cheap enough to be
	// called for every connection once a second.
	PeerRevoked(presented []*x509.Certificate) error
	ClientRevoked(presented []*x509.Certificate) error
	// InUse returns the certificates and CAs whose expiry matters.
	InUse() []*x509.Certificate
	// Expiry returns when this member's certificate on each port expires, or the zero time.
	Expiry() (peer, server time.Time)
	// CAExpiry returns the same for the CAs of each port.
	CAExpiry() (peer, client time.Time)
	// Explain turns an error of a handshake into one for people.
	Explain(error) error
}

var (
	_ Settings = (*Renewer)(nil)
	_ Settings = (*filetls.TLS)(nil)
)
