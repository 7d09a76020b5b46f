package datadir

import (
	"path/filepath"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// AdoptionStage returns how far the member is in an adoption of the built-in CA, if it starts with c. It only reads.
func (d *Dir) AdoptionStage(c config.Config) config.Stage {
	id, _, _ := d.Load() // a start reports the error
	wantsCA := c.ClusterSecretFile != "" || c.AdoptCA
	startedWithCAs := id.BuiltInCA != nil && *id.BuiltInCA
	switch {
	case id.OldPeersClosed && (startedWithCAs || d.hasMirror()):
		return config.Adopted
	case id.OldPeersClosed:
		return config.OldPeersClosed
	case wantsCA && d.ranWithoutCA(id):
		return config.WithoutCA
	}
	return config.NoAdoption
}

func (d *Dir) hasMirror() bool { return exists(filepath.Join(d.PKIPath(), "mirror.pb")) }

// ranWithoutCA reports whether the directory has a member, of etcd or of conclave, that has run without the built-in CA.
func (d *Dir) ranWithoutCA(id Identity) bool {
	switch {
	case d.NeedsTakeOver():
		return true
	case exists(d.PKIPath()):
		return false
	case !id.Started:
		return InitialStateOf(id.Instance).FromEtcd
	case id.BuiltInCA != nil:
		return !*id.BuiltInCA
	case !config.AllSecure(id.PeerURLs):
		return true
	case d.lock == nil && Published(d.Path) != nil: // a reader would lock the starting member out of the database
		return true
	}
	view, err := fsm.ReadLedger(d.StatePath()) // the member may only have lost its certificates
	return err != nil || view.Trust() == nil
}
