package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// hookTimeout bounds the command of --then with --daemon, where it would delay all later renewals.
const hookTimeout = 5 * time.Minute

// runPendingHook calls runHook if cert is from a renewal, by any command, and no hook has succeeded since.
func (r *certRenewal) runPendingHook(cert *x509.Certificate) error {
	if r.c.String("then") == "" || !contexts.HookPending(r.file, cert) {
		return nil
	}
	if err := r.runHook(); err != nil {
		return err
	}
	return contexts.ClearHookPending(r.file, cert)
}

// runHook runs the command of --then. It terminates the command if this process is interrupted.
func (r *certRenewal) runHook() error {
	ctx, cancel := session.Interruptible(r.c)
	defer cancel()
	if r.c.Bool("daemon") {
		ctx, cancel = context.WithTimeoutCause(ctx, hookTimeout, fmt.Errorf("terminated after %v", hookTimeout))
		defer cancel()
	}
	if command := r.c.String("then"); command != "" {
		if err := session.RunChild(r.c, []string{"/bin/sh", "-c", command}, nil, ctx.Done()); err != nil {
			return fmt.Errorf("--then %q: %w", command, cmp.Or(context.Cause(ctx), err))
		}
	}
	return nil
}
