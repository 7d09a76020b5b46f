package acme

import (
	"crypto/x509"
	"errors"
	"net/netip"
	"slices"
	"strings"

	rfc8555 "golang.org/x/crypto/acme"
)

// addressProfile is the only profile (draft-ietf-acme-profiles) under which Let's Encrypt
// certifies IP addresses.
const addressProfile = "shortlived"

// canonical returns the hosts without duplicates, and addresses in the form that RFC 8738 requires.
func canonical(hosts []string) (out []string) {
	for _, h := range hosts {
		if addr, err := netip.ParseAddr(h); err == nil {
			h = addr.Unmap().WithZone("").String()
		}
		if !slices.Contains(out, h) {
			out = append(out, h)
		}
	}
	return out
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

func isPrivateAddress(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && (addr.IsPrivate() || !addr.IsGlobalUnicast())
}

func without(hosts, omitted []string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return slices.Contains(omitted, h) })
}

// firstMissingHost is the first host that a certificate does not name, or empty.
func firstMissingHost(cert *x509.Certificate, hosts []string) string {
	for _, h := range hosts {
		if cert.VerifyHostname(h) != nil {
			return h
		}
	}
	return ""
}

// variant is one way to order the certificate.
type variant struct {
	hosts   []string
	profile rfc8555.ProfileName // empty: the server's default
}

// variants lists the orders to try while a server rejects addresses: all hosts, then without
// private addresses, then the names alone. Each variant has all hosts of required.
func variants(hosts, required []string, dir rfc8555.Directory) (list []variant) {
	add := func(hosts []string, profile rfc8555.ProfileName) {
		same := func(v variant) bool { return v.profile == profile && slices.Equal(v.hosts, hosts) }
		if len(hosts) > 0 && len(without(required, hosts)) == 0 && !slices.ContainsFunc(list, same) {
			list = append(list, variant{hosts, profile})
		}
	}

	_, hasAddressProfile := dir.Profiles[addressProfile]
	for _, hosts := range [][]string{
		hosts, slices.DeleteFunc(slices.Clone(hosts), isPrivateAddress), slices.DeleteFunc(slices.Clone(hosts), isAddress),
	} {
		add(hosts, "")
		if hasAddressProfile && slices.ContainsFunc(hosts, isAddress) {
			add(hosts, addressProfile)
		}
	}
	return list
}

func (v variant) identifiers() (ids []rfc8555.AuthzID) {
	for _, h := range v.hosts {
		if isAddress(h) {
			ids = append(ids, rfc8555.IPIDs(h)...)
		} else {
			ids = append(ids, rfc8555.DomainIDs(h)...)
		}
	}
	return ids
}

func (v variant) options() []rfc8555.OrderOption {
	if v.profile == "" {
		return nil
	}
	return []rfc8555.OrderOption{rfc8555.WithOrderIssuanceProfile(v.profile)}
}

// rejectsVariant reports whether a new order may have been refused for its hosts or its profile.
func rejectsVariant(err error) bool {
	problem, ok := errors.AsType[*rfc8555.Error](err)
	return ok && slices.Contains([]string{"rejectedIdentifier", "unsupportedIdentifier", "invalidProfile", "malformed", "unauthorized", "compound"},
		strings.TrimPrefix(problem.ProblemType, "urn:ietf:params:acme:error:"))
}

// validationError says that this host could not prove that it has a name or an address.
type validationError struct {
	error
	host string
}

func (e validationError) Unwrap() error { return e.error }
