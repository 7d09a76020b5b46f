package notice

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
)

// namesInterval is the shortest time between two DNS lookups.
const namesInterval = 5 * time.Second

// Names compares the names at which discovery sends clients to this member with its certificate.
type Names struct {
	*lookup[[]string]
	port *tls.Config
	kind health.Kind
}

// NewNames returns the Names for the TLS settings of a client port.
func NewNames(lookUp func(context.Context) []string, port *tls.Config, builtInCA bool) *Names {
	n := &Names{lookup: newLookup(lookUp, namesInterval), port: port, kind: health.CertificateNames}
	if builtInCA {
		n.kind = health.CertificateNamesBuiltIn
	}
	return n
}

// Notices returns a fault for each name that the certificate lacks.
func (n *Names) Notices() (faults []*Notice) {
	for _, name := range n.latest() {
		if n.certificateLacks(name) {
			faults = append(faults, withCode(health.CertificateNames.Code, n.kind.New(health.Args{"name": name})))
		}
	}
	return faults
}

// certificateLacks checks the certificate that a client would get. It is false while there is none.
func (n *Names) certificateLacks(name string) bool {
	c, err := n.port.GetConfigForClient(&tls.ClientHelloInfo{ServerName: name})
	if err != nil {
		return false
	}
	leaf := c.Certificates[0].Leaf
	return leaf != nil && leaf.VerifyHostname(name) != nil
}
