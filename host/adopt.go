package host

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// ReadStage returns the stage of the member in the data directory of c. It changes nothing.
func ReadStage(c config.Config) config.Stage { return configuredDir(c).AdoptionStage(c) }

func configuredDir(c config.Config) *datadir.Dir {
	return datadir.At(cmp.Or(c.DataDir, cmp.Or(c.Name, config.DefaultName)+".conclave"), c.WalDir)
}

// AdviceWithoutCA says how a member at the stage config.WithoutCA gets the built-in CA. One that etcd's tools have
// restored may have had it all along, and then has no other certificates to start with.
func AdviceWithoutCA(c config.Config) string {
	if !configuredDir(c).NeedsTakeOver() {
		return config.AdoptAdvice
	}
	return config.AdoptAdvice + `. If etcdutl has just restored this directory for a cluster that used the built-in CA, ` +
		`move it aside instead, and restore with "conclave snapshot restore"`
}

// Adopting reports whether this start began during an adoption of the built-in CA, before the member had the CAs.
func (h *Host) Adopting() bool {
	return config.AdoptionPending(h.Config) || config.StageOf(h.Config) == config.OldPeersClosed
}

// OldPeersOpen reports whether the member still has its old peer transport beside that of the built-in CA. Until
// that ends, nothing about the adoption is written to the host, so the member can return to its old flags.
func (h *Host) OldPeersOpen() bool {
	return config.AdoptionPending(h.Config) && !h.oldPeersClosed.Load()
}

// OldPeersClosed reports whether an adoption has ended the old peer transport, at this start or an earlier one. Every
// peer port then speaks TLS, although lists of members may still have http URLs. It does not block.
func (h *Host) OldPeersClosed() bool {
	return config.StageOf(h.Config) >= config.OldPeersClosed || h.oldPeersClosed.Load()
}

// CloseOldPeers records that the member never uses its old peer transport again, and then calls closeTransport.
func (h *Host) CloseOldPeers(closeTransport func()) error {
	err := h.Record(func(id *datadir.Identity) {
		id.OldPeersClosed = true
		id.PeerURLs = config.SecureURLs(id.PeerURLs)
	})
	if err != nil {
		return err
	}
	closeTransport()
	h.oldPeersClosed.Store(true)
	return nil
}

// CurrentURLs returns peer URLs with the scheme that applies now.
func (h *Host) CurrentURLs(peerURLs []string) []string {
	if h.OldPeersClosed() {
		return config.SecureURLs(peerURLs)
	}
	return peerURLs
}

// CheckAdoption refuses settings that would convert a member without --adopt-ca, or abandon an adoption too late.
func (h *Host) CheckAdoption() error {
	switch stage := config.StageOf(h.Config); {
	case h.Config.AdoptCA: // valid at every stage
	case stage == config.WithoutCA:
		return fmt.Errorf("--cluster-secret-file %s: the member in --data-dir %q has run without the built-in CA, "+
			"and the secret alone would lock out its peers and clients. The directory is unchanged: "+
			"start with the previous flags and --cluster-secret-file=, or %s",
			h.Config.ClusterSecretFile, h.Dir.Path, AdviceWithoutCA(h.Config))
	case stage == config.OldPeersClosed:
		return fmt.Errorf("--data-dir %q: the adoption of the built-in CA has begun, and cannot be undone: "+
			`start with --adopt-ca and the cluster secret, and run "conclave cert ca adopt" again`, h.Dir.Path)
	}
	return nil
}

// AdoptionWarnings returns what will not work on this host after a pending adoption. It writes nothing.
func (h *Host) AdoptionWarnings() []string {
	if !h.OldPeersOpen() {
		return nil
	}
	dir, err := config.CheckWritable(filepath.Dir(h.recordPath(h.Config.Name)))
	if err == nil {
		return nil
	}
	return []string{fmt.Sprintf("cannot write to %s (%v), so the adoption cannot store a host key or a host record: "+
		"make it writable for the member's user, or set --host-key-file to a path in a persistent, writable directory", dir, err)}
}

// checkOldPeers refuses a pending adoption whose old transport could not reach the other members.
func (h *Host) checkOldPeers() error {
	if !h.OldPeersOpen() {
		return nil
	}
	if h.ID.LeavesPlaintext {
		return fmt.Errorf("--adopt-ca: the cluster of --data-dir %q is moving from http to its own peer certificates: "+
			"finish that on all members first", h.Dir.Path)
	}

	_, urls := h.resumesAs()
	_, listensWithTLS := config.FirstSecure(h.UserConfig.ListenPeerURLs)
	usedTLS := config.AllSecure(h.ID.PeerURLs)
	losesTLS := usedTLS && !config.HasCertificate(h.Config.PeerTLS, false)
	gainsTLS := !usedTLS && (listensWithTLS || config.AllSecure(urls))
	if losesTLS || gainsTLS {
		return fmt.Errorf("the member in --data-dir %q has the peer URL %s: %s",
			h.Dir.Path, strings.Join(h.ID.PeerURLs, ","), config.KeepPeerFlags)
	}
	return nil
}

// leavesPlaintextClients reports whether client URLs that came from defaults or from discovery change to https.
// They have no flag that an operator could remove, so they follow --adopt-ca.
func (h *Host) leavesPlaintextClients() bool {
	_, listensInPlaintext := config.FirstPlain(h.UserConfig.ListenClientURLs)
	return h.OldPeersClosed() && !h.Config.AdoptCA && !listensInPlaintext
}
