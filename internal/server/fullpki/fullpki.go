package fullpki

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Issuer is the certificate service, with every method that package api looks for.
type Issuer interface {
	conclavepb.PKIServer
	CallerIssuer
	AdoptedIssuer
}

// CallerIssuer is an issuer that enforces the caller's quotas and records the caller.
type CallerIssuer interface {
	IssueFor(context.Context, ledger.Caller, *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error)
}

// AdoptedIssuer is an issuer that knows how members still serve the clients from before an adoption. With any
// other issuer, package api does not refuse old clients that have no certificate.
type AdoptedIssuer interface {
	RemainingAccess() (warnings []string, open bool)
}

// Settings are TLS settings that report when their certificates expire.
type Settings interface {
	pki.Settings
	// InUse returns the certificates and CAs whose expiry matters.
	InUse() []*x509.Certificate
	// Expiry returns when this member's certificate on each port expires, or the zero time.
	Expiry() (peer, server time.Time)
	// CAExpiry returns the same for the CAs of each port.
	CAExpiry() (peer, client time.Time)
}
