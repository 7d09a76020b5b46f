package fsm

import (
	"encoding/binary"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// keySize has the target size. Import removes it with the membership, because a restored or recovered
// cluster may have other hosts.
var keySize = []byte("cluster_size")

// Size returns the number of voters that autopilot keeps, or 0 if none was set.
func (m *Members) Size() int { return m.size }

func (m *Machine) applySize(index uint64, body []byte) {
	var r conclavepb.ClusterSize
	m.decode(index, body, &r)
	if !r.Seed || m.members.size == 0 {
		m.members = &Members{list: m.members.list, removed: m.members.removed, size: int(r.Size), copies: m.members.copies}
		m.changed.members = m.members
	}
}

func writeSize(tx *bbolt.Tx, size int) error {
	if size == 0 {
		return nil
	}
	return digest.Put(tx, bucketOwn, keySize, binary.BigEndian.AppendUint64(nil, uint64(size)))
}
