package printing

import (
	"fmt"
)

// SnapshotHashKV is the hash of a file's keys. Its JSON form is etcdutl's.
type SnapshotHashKV struct {
	Hash            uint32 `json:"hash"`
	HashRevision    int64  `json:"hashRevision"`
	CompactRevision int64  `json:"compactRevision"`
}

var snapshotHashHeader = []string{"hash", "hash revision", "compact revision"}

func (h SnapshotHashKV) row() []string {
	return []string{fmt.Sprint(h.Hash), fmt.Sprint(h.HashRevision), fmt.Sprint(h.CompactRevision)}
}

func (u unsupported) SnapshotHashKV(SnapshotHashKV) error { return u.err() }

func (p *simplePrinter) SnapshotHashKV(h SnapshotHashKV) error {
	return p.table(snapshotHashHeader, h.row())
}

func (p *jsonPrinter) SnapshotHashKV(h SnapshotHashKV) error { return p.write(h) }

func (p *tablePrinter) SnapshotHashKV(h SnapshotHashKV) error {
	return writeTable(p.out, snapshotHashHeader, [][]string{h.row()})
}

func (p *fieldsPrinter) SnapshotHashKV(h SnapshotHashKV) error {
	p.field("Hash", h.Hash)
	p.field("Hash revision", h.HashRevision)
	p.field("Compact revision", h.CompactRevision)
	return nil
}
