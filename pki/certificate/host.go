package certificate

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
)

// maxHosts bounds the names and addresses of one certificate.
const maxHosts = 256

// CleanHosts normalizes names and addresses for certificates: in lower case, without a trailing
// dot, each once, in the given order.
func CleanHosts(hosts []string) ([]string, error) {
	var out []string
	for _, h := range hosts {
		clean, err := CleanHost(strings.TrimSpace(h))
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, clean) {
			out = append(out, clean)
		}
	}
	if len(out) > maxHosts {
		return nil, fmt.Errorf("--hosts: %d names, a certificate holds at most %d", len(out), maxHosts)
	}
	return out, nil
}

// CleanHost normalizes one name or address.
func CleanHost(h string) (string, error) {
	if addr, err := netip.ParseAddr(strings.Trim(h, "[]")); err == nil {
		if addr.Zone() != "" {
			return "", fmt.Errorf("--hosts %q: leave out the zone, certificates hold addresses without", h)
		}
		return addr.Unmap().String(), nil
	}
	name := strings.ToLower(strings.TrimSuffix(h, "."))
	if !isDNSName(strings.TrimPrefix(name, "*.")) {
		return "", fmt.Errorf("--hosts %q: neither a DNS name nor an IP address (no scheme, no port)", h)
	}
	return name, nil
}

// isDNSName accepts names that are valid for both resolvers and certificates, and underscores,
// which occur in the names of containers.
func isDNSName(name string) bool {
	// DNS limits a name to 253 characters and a label to 63. A label cannot begin or end with a hyphen.
	if name == "" || len(name) > 253 {
		return false
	}
	for label := range strings.SplitSeq(name, ".") {
		badLength := label == "" || len(label) > 63
		badCharacter := strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != ""
		if badLength || badCharacter || strings.Trim(label, "-") != label {
			return false
		}
	}
	return true
}

// Hosts returns the DNS names of a certificate, followed by its IP addresses.
func Hosts(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// SplitHosts separates hosts into DNS names and IP addresses, as certificates list them.
func SplitHosts(hosts []string) (names []string, ips []net.IP) {
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			ips = append(ips, ip)
		} else {
			names = append(names, h)
		}
	}
	return names, ips
}

// HostsOf returns the host parts of URLs for use in certificates. It leaves out addresses that mean
// "all interfaces" (0.0.0.0, ::). For a socket file with TLS, the host is the last part of the file
// name up to a colon, since etcd's client expects that in the certificate. HostsOf leaves it out if
// a certificate cannot contain it.
func HostsOf(urls ...string) []string {
	var out []string
	for _, s := range urls {
		u, err := url.Parse(s)
		if err == nil && u.Scheme == "unixs" {
			name, _, _ := strings.Cut(strings.ToLower(path.Base(u.Host+u.Path)), ":")
			if isDNSName(name) {
				out = append(out, name)
			}
			continue
		}

		if err != nil || u.Hostname() == "" || u.Scheme == "unix" {
			continue
		}
		if addr, err := netip.ParseAddr(u.Hostname()); err == nil && addr.IsUnspecified() {
			continue
		}
		out = append(out, u.Hostname())
	}
	return out
}
