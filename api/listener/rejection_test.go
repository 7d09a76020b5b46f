package listener

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// rejectingPort requires client certificates. It rejects the name "revoked".
type rejectingPort struct {
	*acceptor
	ca, retired pkitest.Company
	reported    Rejection
	log         strings.Builder
}

func newRejectingPort(t *testing.T) *rejectingPort {
	p := &rejectingPort{ca: pkitest.NewCompany(t, "ca"), retired: pkitest.NewCompany(t, "retired")}
	tlsConfig := &tls.Config{
		Certificates: leafOf(t, p.ca, "member", time.Hour),
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    x509.NewCertPool(),
		Time:         func() time.Time { return pkitest.Start.Add(time.Minute) },
		VerifyConnection: func(cs tls.ConnectionState) error {
			if cs.PeerCertificates[0].Subject.CommonName == "revoked" {
				return certificate.ErrRevoked
			}
			return nil
		},
	}
	tlsConfig.ClientCAs.AddCert(p.ca.Cert)

	ls, err := Listen(Config{ClientURLs: parseURLs(t, "https://127.0.0.1:0")})
	must(t, err)
	m, err := New(Options{
		Listeners: ls, TLS: tlsConfig, Registry: prometheus.NewRegistry(), HandshakeTimeout: time.Minute,
		Log:        zerolog.New(&p.log).Level(zerolog.WarnLevel),
		Rejected:   func(r Rejection) { p.reported = r },
		RetiredCAs: func() []*x509.Certificate { return []*x509.Certificate{p.retired.Cert} },
	})
	must(t, err)
	t.Cleanup(m.Close)
	t.Cleanup(m.StopAccepting)

	p.acceptor = m.acceptors[0]
	return p
}

func leafOf(t *testing.T, ca pkitest.Company, name string, lifetime time.Duration) []tls.Certificate {
	key := pkitest.NewKey(t)
	leaf := ca.Sign(t, key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName = name
		c.IsCA = false
		c.KeyUsage = x509.KeyUsageDigitalSignature
		c.NotBefore, c.NotAfter = pkitest.Start, pkitest.Start.Add(lifetime)
	})
	return []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}}
}

// expect serves one connection, and checks what the port reports about it.
func (p *rejectingPort) expect(t *testing.T, cause Cause, name string, client func(net.Conn)) {
	t.Helper()
	dialed, err := net.Dial("tcp", p.socket.Addr().String())
	must(t, err)
	raw, err := p.socket.Accept()
	must(t, err)

	p.reported = Rejection{}
	c := newConn(raw)
	c.mux = p.mux
	p.dispatch(c)

	client(dialed)
	_ = dialed.Close()
	p.mux.wg.Wait()

	if p.reported.Cause != cause || p.reported.Name != name {
		t.Errorf("reported %+v, want %q for %q", p.reported, cause, name)
	}
}

func handshakeWith(tlsConfig *tls.Config) func(net.Conn) {
	return func(c net.Conn) { _, _ = tls.Client(c, tlsConfig).Read(make([]byte, 1)) }
}

func TestRejection_causesAndNames(t *testing.T) {
	p := newRejectingPort(t)
	namesake := pkitest.NewCompany(t, "ca")
	retiredNamesake := pkitest.NewCompany(t, "retired")
	retiredNamesake.Cert.SubjectKeyId = p.retired.Cert.SubjectKeyId

	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		presenting := func(ca pkitest.Company, name string, lifetime time.Duration) func(net.Conn) {
			tlsConfig := &tls.Config{InsecureSkipVerify: true, MaxVersion: version}
			tlsConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				return &leafOf(t, ca, name, lifetime)[0], nil
			}
			return handshakeWith(tlsConfig)
		}

		p.expect(t, CauseExpired, "web", presenting(p.ca, "web", time.Second))
		p.expect(t, CauseRevoked, "revoked", presenting(p.ca, "revoked", time.Hour))
		p.expect(t, CauseRetiredCA, "web", presenting(p.retired, "web", time.Hour))

		p.expect(t, CauseUntrusted, "", presenting(namesake, "stranger", time.Second))
		p.expect(t, CauseUntrusted, "", presenting(namesake, "stranger", time.Hour))
		p.expect(t, CauseUntrusted, "", presenting(retiredNamesake, "stranger", time.Hour))

		p.expect(t, CauseNoCertificate, "", handshakeWith(&tls.Config{InsecureSkipVerify: true, MaxVersion: version, NextProtos: []string{protoH2}}))
		p.expect(t, CauseServerCertificate, "", handshakeWith(&tls.Config{ServerName: "other", MaxVersion: version}))
	}

	if log := p.log.String(); !strings.Contains(log, `"cause":"expired","cn":"web"`) || strings.Contains(log, "stranger") {
		t.Errorf("the log is:\n%s", log)
	}
}

// abortAfterCertificate returns a client that sends the bytes in last after it receives the server's
// certificate, and then disconnects.
func abortAfterCertificate(last string) func(net.Conn) {
	return func(c net.Conn) {
		leave := func(tls.ConnectionState) error {
			_, _ = io.WriteString(c, last)
			return c.(*net.TCPConn).CloseWrite()
		}
		handshakeWith(&tls.Config{InsecureSkipVerify: true, VerifyConnection: leave})(c)
		_, _ = io.Copy(io.Discard, c)
	}
}

func TestRejection_unencryptedAlertOfOpenSSL(t *testing.T) {
	const unknownCA = "\x15\x03\x03\x00\x02\x02\x30" // a TLS alert record: fatal, unknown_ca
	newRejectingPort(t).expect(t, CauseServerCertificate, "", abortAfterCertificate(unknownCA))
}

func TestRejection_probesAreNotLockouts(t *testing.T) {
	p := newRejectingPort(t)

	p.expect(t, "", "", func(net.Conn) {})
	p.expect(t, "", "", func(c net.Conn) { _ = c.(*net.TCPConn).SetLinger(0) })
	p.expect(t, "", "", func(c net.Conn) { _, _ = io.WriteString(c, debugPreface) })
	p.expect(t, CauseAborted, "", abortAfterCertificate(""))
	if p.log.Len() > 0 {
		t.Errorf("probes cause warnings:\n%s", &p.log)
	}

	p.expect(t, CauseOther, "", func(c net.Conn) { _, _ = io.WriteString(c, "GET / HTTP/1.0\r\n\r\n") })
	p.expect(t, CauseOther, "", handshakeWith(&tls.Config{InsecureSkipVerify: true}))
}

func TestRejection_logIsBoundedAndNamesEachClient(t *testing.T) {
	p := newRejectingPort(t)
	for i := range 1000 {
		name := "user" + strconv.Itoa(i/30)
		p.rejectionLine(Rejection{Cause: CauseOther}).Msg("scan")
		p.rejectionLine(Rejection{Cause: CauseExpired, Name: name}).Msg(name)
	}

	if log := p.log.String(); strings.Count(log, "user") != 20 || strings.Count(log, "user0") != 1 {
		t.Errorf("the log is:\n%s", log)
	}
}
