package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Old versions could switch a cluster to the built-in CA without an adoption. At their feature levels, the old
// certificate flags beside --adopt-ca then had no effect. Raising the level would put those flags into effect, and admit
// even users that were revoked since. So a member that starts below the level holds its old clients back until it has
// caught up, and refuses to start unless the ledger shows that the cluster was serving them.

// holdFile exists while the old clients are held back. Without it, a member that restarts after it has applied the
// raise would look like one whose operator has just added the flags.
const holdFile = "old-clients-held"

func (sec *security) holdPath() string { return filepath.Join(sec.host.Dir.Path, holdFile) }

// holdOldClients decides whether to hold the old clients back. view is the state as the member has opened it.
func (sec *security) holdOldClients(view *fsm.View) error {
	if !sec.oldClients.UsesFiles() || sec.foundsCAs(view) {
		return sec.removeHold()
	}

	if view.Served() {
		_, err := os.Stat(sec.holdPath())
		sec.oldClientsHeld.Store(!errors.Is(err, fs.ErrNotExist))
		return nil
	}

	if reopensAccess(view.Ledger) {
		return sec.reopenedAccessError()
	}
	sec.oldClientsHeld.Store(true)
	return durable.WriteFile(sec.holdPath(), nil, 0o600)
}

// foundsCAs reports whether this is an initial member of a cluster that has yet to create its CAs.
func (sec *security) foundsCAs(view *fsm.View) bool {
	hasCAs := view.Ledger.Trust() != nil || sec.renewer.HasCAs()
	return !hasCAs && !sec.host.ID.Joining && !sec.host.Adopting()
}

// releaseOldClients ends the hold, or returns why the member must not start. The member must have caught up.
func (sec *security) releaseOldClients() error {
	if !sec.oldClientsHeld.Load() {
		return nil
	}

	if reopensAccess(sec.member.View().Ledger) {
		// With the old peer transport still open, the next start would take the CAs for unused ones.
		return errors.Join(sec.reopenedAccessError(), sec.closeOldPeers())
	}
	sec.oldClientsHeld.Store(false)
	return sec.removeHold()
}

func (sec *security) removeHold() error {
	if err := os.Remove(sec.holdPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// reopensAccess reports whether the cluster has CAs, but no record that it has served old TLS clients beside them.
func reopensAccess(view *ledger.View) bool {
	if view.Trust() == nil || view.Trust().Adoption() != nil {
		return false
	}
	return !slices.ContainsFunc(view.Members(), func(m *conclavepb.CertifiedMember) bool {
		old := m.GetOldAccess()
		return old.GetAnonymous() || len(old.GetClientCas()) > 0 || len(old.GetServerCas()) > 0
	})
}

func (sec *security) reopenedAccessError() error {
	return fmt.Errorf("--adopt-ca: the cluster of --data-dir %q switched to the built-in CA without an adoption, "+
		"so the old certificate flags (%s) would admit its old clients again, even users that you have revoked: "+
		"remove those flags and --adopt-ca from all members", sec.host.Dir.Path, config.CertificateFlags(sec.host.UserConfig))
}
