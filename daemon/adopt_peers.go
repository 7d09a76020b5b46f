package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// secretRetryInterval is how often a member offers the secret again to a peer that has not proved it. A peer that
// restarts gets the offer at once, so this only repairs a handshake that failed by accident.
const secretRetryInterval = 30 * time.Second

// loadOldPeers loads the old peer certificates while an adoption is pending.
func (sec *security) loadOldPeers() (err error) {
	if !sec.host.OldPeersOpen() {
		sec.warnOfOldPeerFlags()
		return nil
	}
	sec.log.Info().Msg(`ready to adopt the built-in CA; when all members are ready, run "conclave cert ca adopt"`)
	sec.oldPeers, err = sec.host.PeerTLS(sec.host.ID.Plan())
	return err
}

func (sec *security) warnOfOldPeerFlags() {
	if sec.host.Config.AdoptCA && config.HasOldPeerFlags(sec.process.cfg) {
		sec.log.Warn().Msg("the peer port accepts only the built-in CA: ignoring peer certificate flags, " +
			"and reading http in peer URLs as https; remove those flags, and change the URLs")
	}
}

// addOldTransport gives the mesh both transports while an adoption is pending.
func (sec *security) addOldTransport(o *mesh.Config) {
	if !sec.host.OldPeersOpen() {
		return
	}
	o.ServerTLS = sec.renewer.PeerServer
	o.ClientTLS = sec.renewer.PeerClient
	o.Old = &mesh.OldTransport{
		ServerTLS: sec.peerPortTLS(), ClientTLS: sec.peerClient(), Marker: pki.PeerMarker, Retry: secretRetryInterval,
	}
	if sec.oldPeers != nil {
		o.Old.Revoked = sec.oldPeers.PeerRevoked
	}
}

// activeSettings returns the TLS settings that the cluster depends on, or nil for plaintext. While an adoption is
// pending, those are the old ones.
func (sec *security) activeSettings() pki.Settings {
	if sec.host.OldPeersOpen() {
		return sec.oldPeers
	}
	return sec.settings
}

// phase returns how far this member is in an adoption.
func (sec *security) phase() conclavepb.MemberAdoption_Phase {
	switch {
	case sec.renewer == nil:
		return conclavepb.MemberAdoption_NONE
	case sec.host.OldPeersOpen():
		return conclavepb.MemberAdoption_PENDING
	case sec.host.Adopting() && !sec.renewer.HasCAs():
		return conclavepb.MemberAdoption_CLOSED
	}
	return conclavepb.MemberAdoption_ADOPTED
}

// closeOldPeers permanently limits the peer port to the built-in CA. It is idempotent.
func (sec *security) closeOldPeers() error {
	if !sec.host.OldPeersOpen() {
		return nil
	}
	if err := sec.host.CloseOldPeers(sec.mesh.CloseOld); err != nil {
		return err
	}
	sec.warnOfOldPeerFlags()
	return nil
}

// checkOldFlags checks the flags of an adoption against the database, before any entry is applied to it.
func (sec *security) checkOldFlags(view *fsm.View) error {
	if err := sec.checkUnusedCAs(view); err != nil {
		return err
	}
	return sec.holdOldClients(view)
}

// checkUnusedCAs refuses an adoption by a cluster whose database has CAs from a restore. This member would use them
// at once, and lose its peers.
func (sec *security) checkUnusedCAs(view *fsm.View) error {
	if !sec.host.OldPeersOpen() || view.Ledger.Trust() == nil {
		return nil
	}
	if !sec.host.ID.Started && config.AllSecure(sec.host.ID.PeerURLs) {
		return nil // the members of a cluster that was just restored all begin with the CAs
	}
	return fmt.Errorf("--adopt-ca: the database in --data-dir %q has unused CAs, which a restore has kept: "+
		"start with the previous flags. To adopt the built-in CA later, first restore the cluster from a new snapshot, "+
		`with "conclave snapshot restore" and without --keep-cas`, sec.host.Dir.Path)
}

// finishAdoption waits for the CAs, and then publishes this member's https peer URLs.
func (sec *security) finishAdoption(ctx context.Context) {
	if !sec.host.Adopting() && !sec.host.OldPeersClosed() {
		return
	}

	for changed := sec.member.Changed(); sec.member.View().Ledger.Trust() == nil; changed = sec.member.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}

	// The transport is still open only if the CAs came without an adoption: from a restore, or from an old log.
	if err := sec.closeOldPeers(); err != nil {
		sec.fail(err)
		return
	}

	select {
	case <-sec.ready: // the member table is up to date
		sec.urlUpdater.publishTLS(ctx)
	case <-ctx.Done():
	}
}
