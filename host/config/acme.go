package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/conclave-kv/conclave/pki/acme"
)

// ACME configures a certificate for the client port from an ACME server. The zero value orders
// none.
type ACME struct {
	// Directory is the server's URL. Setting it accepts the server's terms of service.
	Directory string
	// CAFile verifies the server; empty means the system's CAs.
	CAFile string
	// Email is sent to the server, if set. EABFile has an external account binding, if the
	// server requires one.
	Email, EABFile string
	// Hosts are the names in the certificate; empty means the hosts of AdvertiseClientURLs.
	Hosts []string
	// Challenge is http-01 or tls-alpn-01. Listen is the host:port that serves it during an
	// order; empty means port 80 or 443.
	Challenge, Listen string
}

func (a ACME) isSet() bool { return a.Directory != "" }

// validate checks the flags of an order together with those of the port that it is for.
func (a ACME) validate(port TLSFiles) error {
	if !a.isSet() {
		for flag, isSet := range map[string]bool{
			"acme-ca-file": a.CAFile != "", "acme-email": a.Email != "", "acme-eab-file": a.EABFile != "", "acme-hosts": len(a.Hosts) > 0, "listen-acme": a.Listen != "",
		} {
			if isSet {
				return fmt.Errorf("--%s requires --acme-directory: set it to the directory URL of the ACME server", flag)
			}
		}
		return nil
	}

	if err := acme.CheckDirectory(a.Directory); err != nil {
		return err
	}
	switch {
	case port.CertFile != "" || port.KeyFile != "" || port.AutoTLS:
		return errors.New("--acme-directory and --cert-file, --key-file or --auto-tls are mutually exclusive: choose one certificate for the client port")
	case a.Challenge != acme.HTTP01 && a.Challenge != acme.TLSALPN01:
		return fmt.Errorf("--acme-challenge %q: use %s or %s", a.Challenge, acme.HTTP01, acme.TLSALPN01)
	case a.Email != "" && !strings.Contains(a.Email, "@"):
		return fmt.Errorf("--acme-email %q: expected an address such as ops@example.com", a.Email)
	}

	if _, _, err := net.SplitHostPort(a.Listen); a.Listen != "" && err != nil {
		return fmt.Errorf("--listen-acme %q: expected host:port, such as :8080", a.Listen)
	}
	return checkHosts("acme-hosts", a.Hosts)
}

// validateACMEFiles lets a member with data start without the files that only an order needs.
func (c Config) validateACMEFiles() error {
	a := c.ClientTLS.ACME
	if !a.isSet() || c.hasMember() {
		return nil
	}
	return cmp.Or(checkReadable("acme-ca-file", a.CAFile), checkReadable("acme-eab-file", a.EABFile))
}

// validateChallengePort refuses a port for challenges that also serves clients: it could not be
// opened.
func (c Config) validateChallengePort() error {
	a := c.ClientTLS.ACME
	if !a.isSet() {
		return nil
	}

	listen := ChallengeAddr(a)
	host, port, _ := net.SplitHostPort(listen) // it was checked before
	for flag, urls := range map[string]URLs{
		"listen-client-urls": c.ListenClientURLs, "listen-client-http-urls": c.ListenClientHTTPURLs, "listen-metrics-urls": c.ListenMetricsURLs,
	} {
		for _, u := range urls {
			wildcard := host == "" || net.ParseIP(host).IsUnspecified() || net.ParseIP(u.Hostname()).IsUnspecified()
			sameHost := wildcard || u.Hostname() == host
			if !IsSocket(u) && u.Port() == port && sameHost {
				return fmt.Errorf("--acme-challenge %s listens on %s, which conflicts with --%s %s: use the other challenge, or choose another port with --listen-acme",
					a.Challenge, listen, flag, u.String())
			}
		}
	}
	return nil
}

// ChallengeAddr returns the host:port that serves ACME challenges.
func ChallengeAddr(a ACME) string { return cmp.Or(a.Listen, acme.DefaultListen(a.Challenge)) }
