package probe

import (
	"cmp"
	"context"

	"github.com/conclave-kv/conclave/host/access"
)

// CheckFounder returns why a user's host could not form or restore a cluster, apart from its data directory and the other
// hosts. The error is a warning of package health if the host would start anyway. It is not a method, because package daemon
// exports Prober.
func CheckFounder(ctx context.Context, p *Prober, user access.User) error {
	if p.settingsErr != nil {
		return p.settingsErr
	}
	if _, err := p.Peers(ctx); err != nil {
		return err
	}

	h := p.dryRun().host
	for _, check := range h.FileChecks() {
		if err := check.Load(); err != nil {
			return err
		}
	}

	err := cmp.Or(p.Schemes(ctx), checkFirstBackups(ctx, h.Config), checkFounderBackups(ctx, h.Config))
	return mostSevere(err, checkLogs(h.Config, user))
}
