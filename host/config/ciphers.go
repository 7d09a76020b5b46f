package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

// shortSuites are names without the hash at their end. etcd accepts them too.
var shortSuites = map[string]string{
	"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305":   "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
	"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
}

// CipherSuiteIDs returns the numbers of CipherSuites; nil means Go's choice. It accepts all
// names that etcd accepts, but leaves out suites that Go calls insecure: weakCipherSuites
// returns those. TLS 1.3 always offers its own suites.
func (c Config) CipherSuiteIDs() ([]uint16, error) {
	var ids []uint16
	for _, name := range c.CipherSuites {
		suite, weak, err := cipherSuite(name)
		if err != nil {
			return nil, err
		}
		if !weak {
			ids = append(ids, suite.ID)
		}
	}
	if len(ids) == 0 && len(c.CipherSuites) > 0 {
		return nil, fmt.Errorf("--cipher-suites: %q is insecure, and no other suite is listed; add TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 and TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, or remove the flag",
			strings.Join(c.CipherSuites, ","))
	}
	return ids, nil
}

// weakCipherSuites returns the names in CipherSuites that are not offered.
func (c Config) weakCipherSuites() []string {
	return slices.DeleteFunc(slices.Clone(c.CipherSuites), func(name string) bool {
		_, weak, err := cipherSuite(name)
		return !weak || err != nil
	})
}

func cipherSuite(name string) (suite *tls.CipherSuite, weak bool, err error) {
	fullName := cmp.Or(shortSuites[strings.ToUpper(name)], name)
	matchesName := func(s *tls.CipherSuite) bool { return strings.EqualFold(s.Name, fullName) }
	if i := slices.IndexFunc(tls.CipherSuites(), matchesName); i >= 0 {
		return tls.CipherSuites()[i], false, nil
	}
	if i := slices.IndexFunc(tls.InsecureCipherSuites(), matchesName); i >= 0 {
		return tls.InsecureCipherSuites()[i], true, nil
	}
	return nil, false, fmt.Errorf("--cipher-suites: unexpected TLS cipher suite %q; use names such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", name)
}
