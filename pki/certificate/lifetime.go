package certificate

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"math"
	"time"

	"github.com/cloudflare/cfssl/config"
	"github.com/cloudflare/cfssl/signer"
)

// oidRequestedLifetime identifies a non-critical extension: an INTEGER with the seconds that were requested for a
// certificate that its CA's dates have shortened. It is derived from a UUID, in the arc that Microsoft provides for
// that. Go cannot parse an OID in the standard arc for UUIDs, 2.25.
var oidRequestedLifetime = asn1.ObjectIdentifier{1, 2, 840, 113556, 1, 8000, 2554, 40263, 18825, 51972, 17363, 38410, 9127390, 5261837, 1}

// lifetimeExtensions returns the extension if the dates of a certificate do not show the requested lifetime.
func (p plan) lifetimeExtensions() ([]signer.Extension, error) {
	requested := p.lifetime.Truncate(time.Second)
	if p.notAfter.Sub(p.notBefore)-Backdate >= requested || requested == 0 {
		return nil, nil
	}

	value, err := asn1.Marshal(int64(requested / time.Second))
	return []signer.Extension{{ID: config.OID(oidRequestedLifetime), Value: hex.EncodeToString(value)}}, err
}

// requestedLifetime returns the lifetime that was requested for a certificate, as far as it tells.
func requestedLifetime(cert *x509.Certificate) time.Duration {
	actual := cert.NotAfter.Sub(cert.NotBefore) - Backdate
	for _, ext := range cert.Extensions {
		if !ext.Id.Equal(oidRequestedLifetime) {
			continue
		}

		var seconds int64
		_, err := asn1.Unmarshal(ext.Value, &seconds)
		if err == nil && 0 < seconds && seconds < math.MaxInt64/int64(time.Second) {
			return max(actual, time.Duration(seconds)*time.Second)
		}
	}
	return actual
}
