package dnssrv

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// normalizeName returns a DNS name as it is written in URLs: lower case, no trailing dot.
// The case matters because member IDs are computed from URLs. With name compression, a server may return
// the target in the letter case of the query, which can differ between hosts.
func normalizeName(name string) string {
	return strings.ToLower(strings.TrimSuffix(name, "."))
}

// hostName returns the target of an SRV record as a host for a URL, or why it
// cannot be one. DNS allows any byte in a label; a URL and a member list do not.
func hostName(target string) (string, error) {
	host := normalizeName(target)
	if host == "" {
		return "", fmt.Errorf(`target is "." (service not available)`)
	}
	if addr, err := netip.ParseAddr(host); err == nil && addr.Is4() {
		return host, nil // RFC 2782 requires a name, but some zones publish an address
	}
	if _, ok := dns.IsDomainName(host); !ok || strings.ContainsFunc(host, notHostRune) {
		return "", fmt.Errorf("target %q is not a host name", target)
	}
	return host, nil
}

func notHostRune(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '.' && r != '_'
}

// firstLabel names a member after its host: the part before the first dot, or a whole IP
// address.
func firstLabel(host string) string {
	if _, err := netip.ParseAddr(host); err == nil {
		return host
	}
	label, _, _ := strings.Cut(host, ".")
	return label
}

// serviceName gives the owner name of the SRV records of a service, without
// the trailing dot: _service._tcp.domain.
func serviceName(service, domain string) string {
	return "_" + service + "._tcp." + normalizeName(domain)
}

// serviceFor spells a service as etcd does: "-ssl" for TLS, then
// --discovery-srv-name.
func serviceFor(service string, secure bool, name string) string {
	if secure {
		service += "-ssl"
	}
	if name != "" {
		service += "-" + name
	}
	return service
}

// checkDomain returns why a value of --discovery-srv or --discovery-srv-name cannot be queried,
// or nil.
func checkDomain(domain, name string) error {
	if normalizeName(domain) == "" {
		return fmt.Errorf("--discovery-srv %q is empty; specify a domain such as example.com", domain)
	}
	// Check the longest name that is queried: DNS allows 63 bytes per label, and 255 in total.
	longest := serviceName(serviceFor("etcd-server", true, name), domain)
	_, ok := dns.IsDomainName(longest)
	if strings.ContainsFunc(normalizeName(domain), notHostRune) || (!ok && name == "") {
		return fmt.Errorf("--discovery-srv %q is not a domain name; specify one such as example.com", domain)
	}
	if strings.ContainsFunc(strings.ToLower(name), notHostRune) || strings.Contains(name, ".") || !ok {
		return fmt.Errorf("--discovery-srv-name %q results in an invalid service name: %s", name, longest)
	}
	return nil
}
