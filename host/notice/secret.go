package notice

import (
	"context"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Secret compares a serving member's --cluster-secret-file with the secret that the cluster accepts. It reads the
// file again each time, because replacing it needs no restart.
type Secret struct{ *lookup[[]*Notice] }

// NewSecret returns the Secret of a member. The file is empty if it has none.
func NewSecret(file, dataDir string) Secret {
	check := func(ctx context.Context) []*Notice {
		// A file that hangs gets no note, like one that cannot be read.
		notes, _ := outage.Call(ctx, file, func() ([]*Notice, error) { return checkSecret(file, dataDir), nil })
		return notes
	}
	return Secret{newLookup(check, fileInterval)}
}

// Notices returns a note if the file is stale.
func (s Secret) Notices() []*Notice { return s.latest() }

// checkSecret leaves files that cannot be read to the doctor's checks of the host.
func checkSecret(file, dataDir string) []*Notice {
	secret, err := vault.LoadSecret(file)
	if err != nil {
		return nil
	}
	keys, err := pki.InspectKeys(dataDir, vault.Keychain{Secret: secret})
	if err != nil || keys.SecretCurrent {
		return nil
	}
	return []*Notice{outdatedSecret(keys.ClusterHasSecret)}
}

func outdatedSecret(clusterHasSecret bool) *Notice {
	if clusterHasSecret {
		return health.SecretFileOutdated.New(nil).Notice()
	}
	return withCode(health.SecretFileOutdated.Code, health.SecretFileUnused.New(nil))
}
