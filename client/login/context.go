package login

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// expiryMargin is how long a context's certificate must still be valid at the start of a command.
const expiryMargin = time.Minute

// Refresh keeps the certificate of a context with a token command valid. It logs in if the certificate has expired or
// is about to, or if force is set. Concurrent commands log in once. Without force, only the context's own CA verifies
// the member.
func (c Cluster) Refresh(ctx context.Context, saved contexts.Context, force bool) error {
	needsLogin := func() bool {
		text, _ := os.ReadFile(saved.Cert) // a missing file is replaced too
		cert, err := certificate.FirstCertificate(text)
		if force || err != nil {
			return true
		}
		return time.Until(cert.NotAfter) < expiryMargin && time.Now().After(certificate.RenewAt(cert))
	}
	if !needsLogin() {
		return nil
	}

	unlock, err := renewal.Lock(ctx, saved.Cert, renewal.LockTimeout)
	if err == nil {
		defer unlock()
	}
	if err == nil && needsLogin() { // another command may have logged in while this one waited for the lock
		// In the working directory, a command such as ./token.sh could be somebody else's program.
		source := Source{Command: saved.IDTokenCommand, Dir: saved.IDTokenDir, Stderr: c.Stderr}
		if _, statErr := os.Stat(source.Dir); statErr != nil {
			source.Dir = "/"
		}

		var issued *Certificate
		if !force {
			c.TLS.Cacert = saved.CACert
		}
		c.replacesCA = c.TLS.Cacert == saved.CACert
		if issued, err = c.Login(ctx, source); err == nil {
			err = issued.Write(certificate.Output{Cert: saved.Cert, Key: saved.Key, CA: saved.CACert}, true)
		}
	}

	if err != nil {
		return fmt.Errorf("cannot obtain a new certificate for context %q: %w", saved.Name, err)
	}
	return nil
}
