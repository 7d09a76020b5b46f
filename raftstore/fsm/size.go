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

// keySizeOrigin has the sizeOrigin of the size, unless rules.noSizeOrigin applied.
var keySizeOrigin = []byte("cluster_size_origin")

// sizeOrigin says what has set the target size. The numbers are stored.
type sizeOrigin uint64

const (
	sizeUnrecorded sizeOrigin = iota
	sizeSeeded
	sizeResized
)

type targetSize struct {
	voters int
	origin sizeOrigin
}

// Size returns the number of voters that autopilot keeps, or 0 if none was set.
func (m *Members) Size() int { return m.size.voters }

// Resized reports whether an operator's request has set the Size. That is only known from feature level 8.
func (m *Members) Resized() (resized, known bool) {
	return m.size.origin == sizeResized, m.size.origin != sizeUnrecorded
}

func (m *Machine) applySize(index uint64, body []byte) {
	var r conclavepb.ClusterSize
	m.decode(index, body, &r)
	if r.Seed && m.members.Size() != 0 {
		return
	}
	size := targetSize{voters: int(r.Size)}
	switch {
	case m.rules().noSizeOrigin:
	case r.Seed:
		size.origin = sizeSeeded
	default:
		size.origin = sizeResized
	}
	m.members = &Members{list: m.members.list, removed: m.members.removed, size: size, copies: m.members.copies}
	m.changed.members = m.members
}

func writeSize(tx *bbolt.Tx, size targetSize) error {
	if size.voters == 0 {
		return nil
	}
	err := digest.Put(tx, bucketConclave, keySize, binary.BigEndian.AppendUint64(nil, uint64(size.voters)))
	if err != nil || size.origin == sizeUnrecorded {
		return err
	}
	return digest.Put(tx, bucketConclave, keySizeOrigin, binary.BigEndian.AppendUint64(nil, uint64(size.origin)))
}

func loadSize(tx *bbolt.Tx) targetSize {
	return targetSize{voters: int(decodeUint64(conclaveValue(tx, keySize))), origin: sizeOrigin(decodeUint64(conclaveValue(tx, keySizeOrigin)))}
}
