package login

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/client/contexts"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// expiryMargin is how long a context's certificate must still be valid at the start of a command.
const expiryMargin = time.Minute

// Refresh keeps the certificate of a context valid. Concurrent commands replace it once.
//
// With a token command, it logs in if the certificate has expired or is about to, or if force is set. Without force,
// only the context's own CA verifies the member. Other contexts renew a certificate that they own in the last third
// of its lifetime; their error is an *ExpiryError.
func (c Cluster) Refresh(ctx context.Context, saved contexts.Context, force bool) error {
	if saved.IDTokenCommand == "" {
		return c.renewIfDue(ctx, saved)
	}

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

	lock, err := LockFiles(ctx, saved.Cert)
	defer lock.Unlock()             //nolint:errcheck // at the latest, the exit releases it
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

// LockFiles waits until no other command replaces the files of a context's certificate.
func LockFiles(ctx context.Context, certFile string) (*durable.DirLock, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for {
		lock, err := durable.Lock(filepath.Dir(certFile))
		if !errors.Is(err, durable.ErrInUse) || !wait.For(ctx, 100*time.Millisecond) {
			return lock, err
		}
	}
}

// Refresher returns Refresh for each new connection of a running command. It passes a failure to warn,
// and pauses longer after each, because each attempt may open a browser.
func (c Cluster) Refresher(ctx context.Context, saved contexts.Context, warn func(error)) func() {
	var mu sync.Mutex
	var retryAt time.Time
	backoff := wait.Backoff{Min: 500 * time.Millisecond, Max: time.Minute}
	if saved.IDTokenCommand == "" { // a renewal is not urgent, and a retry would use up the timeout of a short command
		backoff = wait.Backoff{Min: time.Minute, Max: time.Hour}
	}

	return func() {
		mu.Lock()
		defer mu.Unlock()
		if time.Now().Before(retryAt) {
			return
		}

		if err := c.Refresh(ctx, saved, false); err != nil {
			retryAt = time.Now().Add(backoff.Next())
			warn(err)
		} else {
			backoff.Reset()
		}
	}
}
