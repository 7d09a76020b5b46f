package mesh

import (
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// peerLevel is the highest feature level that a peer supports.
type peerLevel struct {
	highest uint32 // 0: lower than feature.OldestServed
	stated  bool   // in the hello, which the previous release does not do
}

// levelOf reads the fields of a hello or its reply. All versions of level 9 send a pair, and no older one does.
func levelOf(stated uint32, pair uint64) peerLevel {
	switch {
	case stated != 0:
		return peerLevel{highest: stated, stated: true}
	case pair != 0:
		return peerLevel{highest: feature.OldestServed}
	}
	return peerLevel{}
}

// checkLevel refuses a peer that could not apply the cluster's log.
func (m *Mesh) checkLevel(peer uint64, theirs peerLevel) error {
	if theirs.highest < feature.OldestServed {
		return refuse(conclavepb.PeerRefusal_PROTOCOL,
			"member %x runs version 0.5.0 or older, which cannot run beside the version of member %x: "+
				"stop all members, copy their data directories, and only then start all of them with the newer version. "+
				"Once a majority runs it, the old version can no longer read their data", peer, m.cfg.Self)
	}
	if m.cfg.ClusterLevel == nil {
		return nil
	}
	if level := m.cfg.ClusterLevel(); theirs.highest < level {
		return refuse(conclavepb.PeerRefusal_PROTOCOL,
			"member %x supports feature level %d, and the cluster is at level %d: start that member with the version of the others", peer, theirs.highest, level)
	}
	return nil
}
