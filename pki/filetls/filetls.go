package filetls

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Options are etcd's TLS flags. A port without a certificate speaks plaintext.
type Options struct {
	Peer, Client Port
	// PeerServerName is verified in place of the dialled host. It is the domain of --discovery-srv
	// if there is no --peer-trusted-ca-file.
	PeerServerName string
	// SkipPeerSANCheck is --peer-skip-client-san-verification.
	SkipPeerSANCheck bool
	// Passphrases open the keys that are locked.
	Passphrases certificate.Passphrases
	// MinVersion, MaxVersion and CipherSuites are those of tls.Config. The zero MinVersion means TLS
	// 1.2, the zero MaxVersion the newest.
	MinVersion, MaxVersion uint16
	CipherSuites           []uint16
	// LookupHost and LookupAddr resolve names, to compare the address of a peer with its
	// certificate. If they are nil, net.DefaultResolver does.
	LookupHost, LookupAddr func(ctx context.Context, what string) ([]string, error)
	// Now is the clock, time.Now if nil.
	Now func() time.Time
	Log zerolog.Logger
}

// Port has the flags of one port.
type Port struct {
	CertFile, KeyFile string
	// ClientCertFile and ClientKeyFile are for outgoing connections. If they are empty, CertFile and
	// KeyFile are used.
	ClientCertFile, ClientKeyFile string
	// TrustedCAFile makes the port require a certificate of its CAs. ClientCertAuth alone does so
	// with the system's CAs.
	TrustedCAFile  string
	ClientCertAuth bool
	CRLFile        string
	// AllowedCNs and AllowedHostnames limit which certificates are accepted. If they are empty, all
	// are.
	AllowedCNs, AllowedHostnames []string
	// SelfSigned replaces CertFile and KeyFile. Members with self-signed certificates cannot verify
	// each other, and do not try.
	SelfSigned *SelfSigned
	// Source replaces CertFile and KeyFile.
	Source Source
}

// Source supplies the current certificate of a port. It is called at each handshake, from several
// goroutines at once.
type Source interface {
	Certificate() (*tls.Certificate, error)
}

// TLS implements pki.Settings with the operator's own certificates. It reads the files again when
// they change.
type TLS struct {
	o            Options
	peer, client *portFiles
}

// New reads every file once, so that the member does not start with a wrong one. Errors name
// flag and file.
func New(o Options) (*TLS, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.LookupHost == nil {
		o.LookupHost = net.DefaultResolver.LookupHost
	}
	if o.LookupAddr == nil {
		o.LookupAddr = net.DefaultResolver.LookupAddr
	}
	o.MinVersion = cmp.Or(o.MinVersion, tls.VersionTLS12)

	f := &TLS{o: o}
	var err error
	if f.peer, err = newPortFiles("peer-", "--peer-crl-file", o.Peer, o); err != nil {
		return nil, err
	}
	if f.client, err = newPortFiles("", "--client-crl-file", o.Client, o); err != nil {
		return nil, err
	}
	return f, nil
}

// PeerServer implements pki.Settings.
func (f *TLS) PeerServer() *tls.Config {
	if f.peer == nil {
		return nil
	}
	return f.server(f.peer, nil, !f.o.SkipPeerSANCheck)
}

// ClientServer implements pki.Settings.
func (f *TLS) ClientServer() *tls.Config {
	if f.client == nil {
		return nil
	}
	return f.server(f.client, []string{"h2", "http/1.1"}, false)
}

// server returns the configuration of a listener. Each handshake uses the current files. With
// checkAddress, the remote address must match the remote certificate.
func (f *TLS) server(s *portFiles, protos []string, checkAddress bool) *tls.Config {
	c := f.base()
	c.NextProtos = protos
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		cert, err := s.pair()
		if err != nil {
			return nil, err
		}

		connConfig := f.base()
		connConfig.NextProtos = protos
		if protos == nil {
			// The mesh sets its own protocols on its clone of c. It speaks any that its members request, and
			// HTTP/1.
			connConfig.NextProtos = slices.DeleteFunc(slices.Clone(hello.SupportedProtos), func(p string) bool { return p == "h2" })
		}
		connConfig.Certificates = []tls.Certificate{*cert}
		if !s.requiresCert() {
			return connConfig, nil
		}

		if connConfig.ClientCAs, err = s.pool(); err != nil {
			return nil, err
		}
		connConfig.ClientAuth = tls.RequireAndVerifyClientCert
		connConfig.VerifyConnection = func(cs tls.ConnectionState) error {
			err := s.check(cs)
			if err == nil && checkAddress {
				err = f.checkAddress(cs, hello.Conn.RemoteAddr())
			}
			return err
		}
		return connConfig, nil
	}
	return c
}

// PeerClient implements pki.Settings. The operator's own certificates name no member, so id is not
// compared. Go verifies the chain and the host name.
func (f *TLS) PeerClient(uint64) *tls.Config {
	if f.peer == nil {
		return nil
	}

	c := f.base()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return f.peer.dial() }
	if f.o.Peer.SelfSigned != nil {
		c.InsecureSkipVerify = true // no CA can verify a self-signed peer
		return c
	}

	if f.o.Peer.TrustedCAFile == "" {
		c.ServerName = f.o.PeerServerName
	}
	pool, err := f.peer.pool()
	if err != nil {
		// The files became unusable after the start. The dial must fail, with the reason.
		c.InsecureSkipVerify = true
		c.GetClientCertificate = nil
		c.VerifyConnection = func(tls.ConnectionState) error { return err }
		return c
	}

	c.RootCAs = pool
	c.VerifyConnection = f.peer.check
	return c
}

func (f *TLS) base() *tls.Config {
	return &tls.Config{
		MinVersion:             f.o.MinVersion,
		MaxVersion:             f.o.MaxVersion,
		CipherSuites:           slices.Clone(f.o.CipherSuites),
		SessionTicketsDisabled: true,
		Time:                   f.o.Now,
	}
}

// PeerID implements pki.Settings.
func (f *TLS) PeerID(tls.ConnectionState) (uint64, error) { return 0, certificate.ErrUnnamed }

// Refusal implements pki.Settings. It refuses no connection whose handshake has succeeded.
func (f *TLS) Refusal(tls.ConnectionState) error { return nil }

// Explain implements pki.Settings.
func (f *TLS) Explain(err error) error { return certificate.Explain(err, "", f.o.Now()) }

// lookupTimeout bounds the name lookups of one handshake.
const lookupTimeout = 5 * time.Second

// checkAddress compares the address of a peer with its certificate, as etcd does. The certificate
// must contain the address, a name that resolves to it, or a wildcard for a name that the address
// resolves to. A certificate without names and addresses is not compared, nor is one over a
// socket file: that has no address, and only processes of this host reach it.
func (f *TLS) checkAddress(cs tls.ConnectionState, remote net.Addr) error {
	if len(cs.PeerCertificates) == 0 {
		return certificate.ErrNotPresented
	}
	cert := cs.PeerCertificates[0]
	namesNoHost := len(cert.IPAddresses) == 0 && len(cert.DNSNames) == 0
	if _, isUnixSocket := remote.(*net.UnixAddr); isUnixSocket || namesNoHost {
		return nil
	}

	host, _, err := net.SplitHostPort(remote.String())
	if err != nil {
		return fmt.Errorf("compare a peer's address with its certificate: %w", err)
	}
	ip := net.ParseIP(host)
	if slices.ContainsFunc(cert.IPAddresses, ip.Equal) {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()

	found, lookupErr := f.anyResolvesTo(ctx, cert.DNSNames, host, ip)
	if found {
		return nil
	}

	err = wording.Refuse(certificate.ErrWrongHolder, "peer connects from %s, which is not among the names of its certificate (%s): add it to the certificate, or set --peer-skip-client-san-verification",
		host, certificate.HostsIn(cert))
	if lookupErr != nil {
		err = fmt.Errorf("%w (%w)", err, lookupErr)
	}
	return err
}

// anyResolvesTo is resolvesTo for several names. A slow lookup does not use up the time of the names after it.
func (f *TLS) anyResolvesTo(ctx context.Context, names []string, host string, ip net.IP) (bool, error) {
	const stagger = 100 * time.Millisecond

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var found atomic.Bool
	var lookups sync.WaitGroup
	lookupErrs := make([]error, len(names))
	for i, name := range names {
		done := make(chan struct{})
		lookups.Go(func() {
			defer close(done)

			ok, err := f.resolvesTo(ctx, name, host, ip)
			lookupErrs[i] = err
			if ok {
				found.Store(true)
				cancel()
			}
		})

		// Start the next lookup when this one finishes, or alongside it if it is slow.
		select {
		case <-done:
		case <-time.After(stagger):
		}
		if found.Load() {
			break
		}
	}

	lookups.Wait()
	if found.Load() {
		return true, nil
	}
	return false, errors.Join(lookupErrs...)
}

// resolvesTo reports whether a DNS name in a certificate belongs to the address.
func (f *TLS) resolvesTo(ctx context.Context, name, host string, ip net.IP) (bool, error) {
	// A wildcard cannot be resolved, so match it against the reverse lookup of the address.
	if len(name) > 2 && name[:2] == "*." {
		names, err := f.o.LookupAddr(ctx, host)
		pattern := &x509.Certificate{DNSNames: []string{name}}
		return slices.ContainsFunc(names, func(n string) bool { return pattern.VerifyHostname(strings.TrimSuffix(n, ".")) == nil }), err
	}

	addrs, err := f.o.LookupHost(ctx, name)
	return slices.ContainsFunc(addrs, func(a string) bool { return ip.Equal(net.ParseIP(a)) }), err
}
