package oldclients

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"runtime"
	"slices"
	"sync"
	"time"
	"weak"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// Options are the old flags of the client port.
type Options struct {
	Member uint64
	// Files has the old certificates; nil: there are none. Its server certificate is empty if only the client CA remains.
	Files         *filetls.TLS
	TrustedCAFile string
	// ClientCertAuth says that certificates of the old CA identify users. Without that CA, it admits only
	// those of the built-in CA.
	ClientCertAuth bool
	// AutoTLS says that the old server certificate is that of --auto-tls.
	AutoTLS bool
	// ServerHosts are the hosts of the built-in server certificate, and ExtraHosts those from --server-cert-hosts.
	ServerHosts, ExtraHosts []string
	// ClientURLs are the listeners for clients, and AuxiliaryURLs those for metrics and the console.
	ClientURLs, AuxiliaryURLs []url.URL
	AdvertisedURLs            []url.URL
	Now                       func() time.Time
}

// BuiltIn is the built-in CA of a member: a pki.Renewer.
type BuiltIn interface {
	HasCAs() bool
	RecordedOldAccess() (atAdoption []*pb.OldAccess, own *pb.OldAccess)
	ClientServer() *tls.Config
	ClientRevoked(presented []*x509.Certificate) error
	ClientIssuers() (valid, retired []*x509.Certificate)
}

// Port is the client port of a member with --adopt-ca. After Use, it is safe for concurrent use.
type Port struct {
	o       Options
	ca      BuiltIn
	upgrade *tls.Config
	issuers sync.Map // results of IsBuiltIn, by weak.Pointer[x509.Certificate]
	tracker tracker
}

// New returns a Port. Until Use is called, only Access works, and only without Options.Files.
func New(o Options) *Port { return &Port{o: o} }

// Use sets the built-in CA, and the result of UpgradeTLS.
func (p *Port) Use(ca BuiltIn, upgrade *tls.Config) { p.ca, p.upgrade = ca, upgrade }

// UpgradeTLS returns the settings for clients that use TLS on an http URL. No old client does.
func (p *Port) UpgradeTLS() *tls.Config { return p.upgrade }

// Pending reports whether the cluster has no CAs yet. p may be nil.
func (p *Port) Pending() bool { return p != nil && !p.ca.HasCAs() }

// OldCANamesUsers reports whether certificates of the old CA identify users.
func (p *Port) OldCANamesUsers() bool { return p.o.ClientCertAuth }

// IsBuiltIn reports whether a built-in client CA, even a retired one, signed a certificate. If p is nil, the port
// accepts no others. Each request needs the result, so it is kept for as long as the connection has the certificate.
func (p *Port) IsBuiltIn(cert *x509.Certificate) bool {
	if p == nil {
		return true
	}

	key := weak.Make(cert)
	cached, _ := p.issuers.Load(key)
	if builtIn, known := cached.(bool); known {
		return builtIn
	}

	builtIn := p.anyIssuer(func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
	p.issuers.Store(key, builtIn)
	runtime.AddCleanup(cert, p.issuers.Delete, any(key))
	return builtIn
}

// anyIssuer reports whether a built-in client CA of any generation matches.
func (p *Port) anyIssuer(match func(ca *x509.Certificate) bool) bool {
	valid, retired := p.ca.ClientIssuers()
	return slices.ContainsFunc(valid, match) || slices.ContainsFunc(retired, match)
}

// Revoked checks the certificates of an open connection against the revocations of their issuer.
func (p *Port) Revoked(presented []*x509.Certificate) error {
	if p.o.Files == nil || p.IsBuiltIn(presented[0]) {
		return p.ca.ClientRevoked(presented)
	}
	return p.o.Files.ClientRevoked(presented)
}
