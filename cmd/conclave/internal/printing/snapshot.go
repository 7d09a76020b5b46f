package printing

func (u unsupported) SnapshotStatus(SnapshotStatus) error { return u.err() }

func (p *simplePrinter) SnapshotStatus(s SnapshotStatus) error {
	return p.table(snapshotHeader, s.row())
}

func (p *jsonPrinter) SnapshotStatus(s SnapshotStatus) error { return p.write(s) }

func (p *tablePrinter) SnapshotStatus(s SnapshotStatus) error {
	return writeTable(p.out, snapshotHeader, [][]string{s.row()})
}

func (p *fieldsPrinter) SnapshotStatus(s SnapshotStatus) error {
	p.field("Hash", s.Hash)
	p.field("Revision", s.Revision)
	p.field("Keys", s.TotalKey)
	p.field("Size", s.TotalSize)
	p.field("Version", s.Version)
	return nil
}
