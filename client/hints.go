package client

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// hints derive the causes of connection failures from errors and the TLS settings.
type hints struct {
	secure clientv3.SecureConfig
	tls    bool // the client uses TLS
	local  bool // with Options.LocalTLS
}

// transportCredentials returns the credentials that etcd's client would choose. The first endpoint
// decides for all.
func transportCredentials(cfg *clientv3.Config) (creds credentials.TransportCredentials, secure bool) {
	scheme, _, _ := strings.Cut(cfg.Endpoints[0], ":")
	conf := cfg.TLS
	switch strings.ToLower(scheme) {
	case "http":
		conf = nil
	case "https", "unixs":
		if conf == nil {
			conf = &tls.Config{MinVersion: tls.VersionTLS12}
		}
	}
	if conf == nil {
		return insecure.NewCredentials(), false
	}
	return credentials.NewTLS(conf), true
}

// UsesTLS reports whether a client with this configuration connects with TLS.
func UsesTLS(cfg *clientv3.Config) bool {
	_, secure := transportCredentials(cfg)
	return secure
}

const (
	noTLS      = "if the server does not use TLS and unencrypted traffic is acceptable, prefix the endpoint with http://"
	clientPort = "use the client port (the server's --listen-client-urls, usually 2379), not the peer or metrics port"

	tooManyConnections = `if the server logs "refused a client", it has too many connections`
)

// The stages of a connection that has not failed for a definite reason.
var (
	dialing = &cause{reason: "no response", hint: "the host is down, or a firewall drops the traffic", provisional: true}
	// unresponsive describes a server that has accepted the connection but sent nothing.
	unresponsive = &cause{reason: "connected, but the server does not respond", provisional: true,
		hint: "a starting member responds only once it has a quorum: see its log, or run conclave doctor on its host"}
	disconnected = &cause{reason: "connection lost", hint: "see the server's log", provisional: true, closed: true}
)

// isLoopback reports whether an address is on localhost, or is a socket file.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err != nil || host == "localhost" || net.ParseIP(host).IsLoopback()
}

func (h hints) dialFailed(address string, err error) *cause {
	if lookup, ok := errors.AsType[*dnssrv.LookupError](err); ok {
		if errors.Is(lookup, dnssrv.ErrUnavailable) {
			return &cause{reason: lookup.Error(), hint: "check the name, and that the DNS servers are running and accept queries from this host"}
		}
		return &cause{reason: lookup.Error(), hint: "correct the name in --endpoints or in DNS"}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		if strings.HasPrefix(dns.Name, "tcp/") { // the port name is unknown
			return &cause{reason: dns.Err, hint: addressHint(address), permanent: true}
		}
		return &cause{reason: dns.Error(), hint: "correct the name in --endpoints or in DNS"}
	}

	if addr, ok := errors.AsType[*net.AddrError](err); ok {
		return &cause{reason: addr.Err, hint: addressHint(address), permanent: true}
	}
	if errors.Is(err, syscall.ECONNREFUSED) && !isLoopback(address) {
		return &cause{reason: "connection refused", hint: "nothing is listening at that address: start the member, " +
			"add the address to its --listen-client-urls (the default is localhost), or correct --endpoints"}
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return &cause{reason: "connection refused", hint: "nothing is listening at that address: start the member, or correct --endpoints"}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return &cause{reason: err.Error(), hint: "correct --endpoints"}
}

// addressHint returns how to correct a malformed endpoint.
func addressHint(address string) string {
	switch {
	case !strings.Contains(address, ":"):
		return "include the port, as in 127.0.0.1:2379"
	case strings.Count(address, ":") > 1 && strings.Trim(address, "0123456789abcdefABCDEF:") == "":
		return "enclose an IPv6 address in brackets, as in [::1]:2379"
	default:
		return "use host:port, as in 127.0.0.1:2379, optionally prefixed with http:// or https://"
	}
}

func (h hints) handshakeFailed(err error) *cause {
	if c := h.rejected(err); c != nil {
		return c
	}

	c := &cause{reason: err.Error(), permanent: true}
	if verify, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		c.reason = strings.TrimPrefix(verify.Err.Error(), "x509: ")
	}

	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		c.otherCA = h.sameCluster(err)
		c.hint = "use --cacert to specify the CA that signed the server's certificate"
		if h.secure.Cacert != "" {
			c.hint = fmt.Sprintf("the server's certificate is not signed by a CA in --cacert %s", h.secure.Cacert)
		}
		return c
	}

	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		c.hint = "use a name from the server's certificate in --endpoints, or add this name to --server-cert-hosts " +
			"on every member (with --cert-file, issue a certificate for this name)"
		if h.secure.ServerName != "" {
			c.hint = fmt.Sprintf("with --discovery-srv %s the certificate must name the target of the server's SRV record", h.secure.ServerName)
		}
		return c
	}

	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		if invalid.Reason == x509.Expired {
			c.hint = cmp.Or(expiredCAHint(invalid.Cert), "renew the server's certificate, or correct this host's clock")
		}
		return c
	}

	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		c.reason = "the server does not use TLS"
		c.hint = noTLS
		return c
	}

	c.permanent = false
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		c.reason = "the server closed the connection during the TLS handshake"
		c.hint = noTLS
	}
	return c
}

// expiredCAHint returns a hint for the expired certificate of a member with the built-in CA, and otherwise "". Such a
// member renews its certificate for as long as its CA is valid.
func expiredCAHint(cert *x509.Certificate) string {
	if name, err := certificate.NameOf(cert); err != nil || name.Member == 0 || time.Now().Before(cert.NotAfter) {
		return ""
	}
	return "the cluster's CA has probably expired, unless this host's clock is wrong: the member's log has the commands that replace it"
}

// sameCluster reports whether a rejected server claims to be in the cluster of the client's certificate.
func (h hints) sameCluster(rejection error) bool {
	verify, ok := errors.AsType[*tls.CertificateVerificationError](rejection)
	text, _ := os.ReadFile(h.secure.Cert) // Config has read it already
	own, err := certificate.FirstCertificate(text)
	if err != nil || !ok || len(verify.UnverifiedCertificates) == 0 {
		return false
	}

	ownName, ownErr := certificate.NameOf(own)
	serverName, serverErr := certificate.NameOf(verify.UnverifiedCertificates[0])
	return ownErr == nil && serverErr == nil && ownName.TrustDomain == serverName.TrustDomain
}

// rejected returns the cause if a TLS server refused the client, or nil.
func (h hints) rejected(err error) *cause {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return nil
	}
	alert := reflect.ValueOf(op.Err) // crypto/tls has no exported type for the alert that a server sent
	if alert.Kind() != reflect.Uint8 {
		return nil
	}

	alertCode := alert.Uint()
	c := &cause{reason: "the server rejected the connection: " + op.Err.Error()}
	aboutCertificates := alertCode == 40 || (42 <= alertCode && alertCode <= 49) || alertCode == 116 // RFC 8446, section 6
	switch {
	case alertCode == 120: // no application protocol
		c.hint = clientPort
		c.permanent = true
		return c
	case !aboutCertificates:
		return c
	case h.local:
		c.hint = "temporary root certificates are rejected once root's certificates were revoked: run " +
			"conclave cert issue root --out DIR, which prints the flags to pass; in a container, export a certificate with --out -"
	case h.secure.Cert == "":
		c.hint = "the server requires a client certificate: specify --cert and --key"
	default:
		const unknown = "was rejected: it may be revoked, signed by another CA, or not valid for client authentication"
		defect := certProblem(h.secure)
		c.hint = fmt.Sprintf("--cert %s %s", h.secure.Cert, cmp.Or(defect, unknown))
		c.mayBeRevoked = defect == ""
		c.caRejected = alertCode == 48 // unknown_ca
	}

	c.permanent = true
	return c
}

// certProblem returns what is wrong with the client's own certificate, as far as this host can
// tell, or "".
func certProblem(secure clientv3.SecureConfig) string {
	text, _ := os.ReadFile(secure.Cert) // Config has read it already
	switch cert, err := certificate.FirstCertificate(text); {
	case err != nil:
	case certificate.IsLogin(cert):
		return "is from a login, and has expired or was revoked, its user now has the role root, or authentication is disabled: log in again with conclave cert request, " +
			"or with conclave cert renew if the context has a token command"
	case time.Now().Before(cert.NotBefore):
		return "is not valid before " + cert.NotBefore.UTC().Format(time.RFC3339) + ": check the clocks, and issue a new one if its issuer's clock was ahead"
	case time.Now().After(cert.NotAfter):
		return "expired at " + expiry(cert) + ": issue a new one"
	}
	return ""
}

// speaksHTTP2 reports whether a server's first bytes begin a SETTINGS frame (type 4).
func speaksHTTP2(first []byte) bool { return len(first) > 3 && first[3] == 4 }

// classify returns the cause that a server's first bytes indicate, or nil for HTTP/2.
func (h hints) classify(first []byte, err error) *cause {
	switch {
	case speaksHTTP2(first):
		return nil
	case bytes.HasPrefix(first, []byte("HTTP/1")):
		// Byte 9 is the first digit of the status code, so only a 4xx response is permanent.
		return &cause{reason: "the server uses HTTP/1, not gRPC", permanent: len(first) > 9 && first[9] == '4',
			hint: clientPort}
	case len(first) > 1 && first[0] == 21 && first[1] == 3: // a TLS alert
		return &cause{reason: "the server uses TLS", hint: "prefix the endpoint with https://", permanent: true}
	case h.tls:
		if c := h.rejected(err); c != nil {
			return c
		}
	}

	c := &cause{reason: "the server closed the connection without a response", hint: clientPort, closed: true}
	switch {
	case !h.tls:
		c.hint = "if the server uses TLS, prefix the endpoint with https:// and specify --cacert, --cert and --key, or use a context"
	case h.secure.Cert == "":
		c.hint = "if the server requires a client certificate, specify --cert and --key; otherwise " + clientPort
	}
	c.hint += "; " + tooManyConnections
	return c
}
