package certificate

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"
)

// ErrRequest is wrapped by the errors for an invalid request. The text says what to change.
var ErrRequest = errors.New("certificate not issued")

// Request says what to issue. The certificate contains exactly the names in it.
type Request struct {
	Profile Profile
	// CN is the user name of a client, which is required, or the common name of a server or peer.
	// It may be empty for a member.
	CN string
	// Member is the member a peer or server certificate names, 0 for none.
	Member uint64
	// Login marks a client certificate as issued for an OIDC token.
	Login bool
	// Hosts are the DNS names and addresses of a peer or server.
	Hosts []string
	// CSR is a PKCS#10 request, DER or PEM, that proves possession of the key.
	CSR []byte
	// Lifetime counts from Now. 0 means the profile's default.
	Lifetime time.Duration
	Now      time.Time
	// Serial is the serial number, a random one if nil.
	Serial *big.Int
}

// plan is the exact content of a certificate.
type plan struct {
	cn        string
	uri       string // "" for none
	hosts     []string
	csr       []byte // DER
	serial    *big.Int
	notBefore time.Time
	notAfter  time.Time
	lifetime  time.Duration // as requested; 0 for a CA
}

// plan decides the names and dates of a certificate, and compares them with the CSR.
func (a *Authority) plan(req Request) (plan, error) {
	p := plan{cn: req.CN, serial: req.Serial}
	var err error
	if p.hosts, err = CleanHosts(req.Hosts); err != nil {
		return p, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	if err := a.planName(req, &p); err != nil {
		return p, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	if p.csr, err = p.checkCSR(req.CSR); err != nil {
		return p, fmt.Errorf("%w: %w", ErrRequest, err)
	}

	p.lifetime = cmp.Or(req.Lifetime, req.Profile.lifetime())
	if err := CheckLifetime(p.lifetime); err != nil {
		return p, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	if p.notBefore, p.notAfter, err = a.validity(req.Now, p.lifetime); err != nil {
		return p, fmt.Errorf("%w: %w", ErrRequest, err)
	}

	if p.serial == nil {
		p.serial, err = NewSerial()
	}
	return p, err
}

// planName fills in the common name and the URI.
func (a *Authority) planName(req Request, p *plan) error {
	n := Name{TrustDomain: a.trustDomain, Member: req.Member}
	switch req.Profile {
	case ProfileClient:
		if len(p.hosts) > 0 || req.Member != 0 {
			return errors.New("--hosts: a client certificate names a user and no hosts; use --profile server or peer")
		}
		n.User = req.CN
		n.Login = req.Login
		if err := CheckUser(req.CN); err != nil {
			return err
		}
	case ProfilePeer, ProfileServer:
		if len(p.hosts) == 0 {
			return fmt.Errorf("--hosts: a %s certificate needs the names and addresses it is reached by", req.Profile)
		}
		if p.cn == "" && req.Member != 0 {
			p.cn = fmt.Sprintf("member %016x", req.Member)
		}
		if err := CheckUser(p.cn); err != nil {
			return err
		}
	default:
		return fmt.Errorf("--profile %q: use peer, server or client", req.Profile)
	}

	if a.trustDomain != "" && (n.Member != 0 || n.User != "") {
		p.uri = n.URI().String()
	}
	return nil
}

func (p *plan) verify(cert *x509.Certificate) error {
	dns, ips := SplitHosts(p.hosts)
	var uris []string
	for _, u := range cert.URIs {
		uris = append(uris, u.String())
	}
	var wantURIs []string
	if p.uri != "" {
		wantURIs = []string{p.uri}
	}

	switch {
	case len(cert.Subject.Names) != 1 || cert.Subject.CommonName != p.cn:
		return fmt.Errorf("subject is %q", cert.Subject)
	case !slices.Equal(cert.DNSNames, dns), !slices.EqualFunc(cert.IPAddresses, ips, net.IP.Equal), !slices.Equal(uris, wantURIs),
		len(cert.EmailAddresses) > 0:
		return errors.New("its names are not those asked for")
	case cert.IsCA || !cert.BasicConstraintsValid:
		return errors.New("it could act as a CA")
	case !cert.NotBefore.Equal(p.notBefore) || !cert.NotAfter.Equal(p.notAfter):
		return errors.New("its dates are not those asked for")
	case !bytes.Equal(cert.SerialNumber.Bytes(), p.serial.Bytes()):
		return errors.New("its serial number is not the one drawn")
	}
	return nil
}
