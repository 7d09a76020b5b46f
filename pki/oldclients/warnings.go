package oldclients

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	warnUnrecorded = "the cluster has not recorded the old certificate flags of this member yet, so their clients are rejected"
	warnAutoTLS    = "the adoption replaces the certificate of --auto-tls. Clients that skip verification keep working; " +
		"a client that pins that certificate must skip verification until it has the new ca.pem"
	warnNoSNI = "the old server certificate has no IP address, so the adoption locks out clients that verify it but send no " +
		"server name (SNI), such as HAProxy, nginx, and Java with a host name that has no dot. " +
		"First reissue that certificate with the member's IP addresses and 127.0.0.1 added, or make those clients send SNI " +
		"(docs/reference/certificates.md#clients-without-sni). If all your clients send SNI, the adoption is safe; members cannot tell whether they do"
	warnExpired    = "the old server certificate has expired: renew it, or remove --cert-file and --key-file"
	warnSelfSigned = "the old server certificate is self-signed, so ca.pem pins it: replacing it locks out the clients " +
		"that use ca.pem, and OpenSSL verifies only one such certificate per subject. " +
		"Keep it unchanged until you remove --cert-file and --key-file"
	warnUnknownRoot = "the root CA of the old server certificate is unknown, so ca.pem pins the last certificate in " +
		"--cert-file: renewing that certificate locks out the clients that use ca.pem, and OpenSSL may reject it even now. " +
		"Append the CA, up to its root, to the file in --cert-file before you issue client certificates"
)

// Warnings returns the reasons why clients may be unable to connect to this member, now or at a later step.
func (p *Port) Warnings() (warnings []string) {
	switch {
	case !p.UsesFiles():
		return nil
	case p.unrecorded():
		return []string{warnUnrecorded}
	case p.o.AutoTLS && p.Pending():
		return []string{warnAutoTLS}
	}

	c, err := p.oldConfig()
	if err != nil {
		return []string{fmt.Sprintf("old clients cannot connect with TLS: %v", err)}
	}
	leaf := c.Certificates[0].Leaf
	switch {
	case leaf == nil || p.o.AutoTLS:
		return nil
	case p.o.Now().After(leaf.NotAfter):
		return append([]string{warnExpired}, p.lostHostWarnings(leaf)...)
	case certificate.IsRoot(leaf):
		warnings = append(warnings, warnSelfSigned)
	case !certificate.IsRoot(p.trustAnchor(c)):
		warnings = append(warnings, warnUnknownRoot)
	}

	if p.Pending() && !hasAddress(leaf) {
		warnings = append(warnings, warnNoSNI)
	}
	if p.reliesOnCommonName(leaf) {
		warnings = append(warnings, fmt.Sprintf("the old server certificate has the host %q only as its common name, so the adoption "+
			"locks out old clients that connect by that name, even with SNI. Reissue that certificate with the name as a "+
			"subject alternative name", leaf.Subject.CommonName))
	}
	for _, u := range p.o.AdvertisedURLs {
		byAddress := isSecure(u) && net.ParseIP(u.Hostname()) != nil
		if byAddress && hasAddress(leaf) && leaf.VerifyHostname(u.Hostname()) != nil {
			warnings = append(warnings, fmt.Sprintf("the old server certificate is not valid for the advertised address %s: "+
				"connect by name, add the address to that certificate, or remove its flags", u.Hostname()))
		}
	}
	return append(warnings, p.lostHostWarnings(leaf)...)
}

// reliesOnCommonName reports whether only the common name of the old certificate matches a host of the built-in one.
// OpenSSL accepts that, but Go clients do not, so the member must present the built-in certificate for that host.
func (p *Port) reliesOnCommonName(old *x509.Certificate) bool {
	if len(old.DNSNames) > 0 {
		return false // OpenSSL then ignores the common name too
	}
	asOpenSSL := x509.Certificate{DNSNames: []string{old.Subject.CommonName}}
	matches := func(host string) bool { return asOpenSSL.VerifyHostname(host) == nil }
	return matches("localhost") || slices.ContainsFunc(p.o.ServerHosts, matches)
}

// lostHostWarnings names the hosts, such as a load balancer, that only the old server certificate covers.
func (p *Port) lostHostWarnings(old *x509.Certificate) []string {
	hosts := slices.Clone(old.DNSNames)
	for _, ip := range old.IPAddresses {
		if !ip.IsUnspecified() {
			hosts = append(hosts, ip.String())
		}
	}

	var builtIn x509.Certificate
	loopback := []string{"localhost", "127.0.0.1", "::1"}
	builtIn.DNSNames, builtIn.IPAddresses = certificate.SplitHosts(slices.Concat(p.o.ServerHosts, loopback))
	lost := slices.DeleteFunc(hosts, func(host string) bool { return builtIn.VerifyHostname(host) == nil })
	if len(lost) == 0 {
		return nil
	}

	flagHosts := slices.Concat(p.o.ExtraHosts, lost)
	for i, host := range flagHosts {
		if _, err := certificate.CleanHosts([]string{host}); err != nil {
			flagHosts[i] = "NAME" // the built-in CA cannot issue it as it is
		}
	}
	return []string{fmt.Sprintf("only the old server certificate is valid for %s: clients that reach this member there are "+
		"locked out when you remove its flags, unless you set --server-cert-hosts=%s",
		strings.Join(lost, ", "), strings.Join(flagHosts, ","))}
}
