package member

import "testing"

// Each commit changes about the same number of bytes, however scattered the compacted records are.
func TestPrunePace_followsThePages(t *testing.T) {
	var p prunePace
	for _, each := range []int64{1 << 10, 32 << 10, 4 << 10} { // bytes of pages for a record
		changed := int64(0)
		for range 10 {
			records := p.next(0)
			changed = int64(records) * each
			p.committed(records, changed)
		}
		if changed < prunePageBytes/2 || changed > prunePageBytes {
			t.Errorf("with %d bytes for each record a commit changes %d", each, changed)
		}
		const written = 64 << 20
		if got := int64(p.next(written)) * each; got <= written {
			t.Errorf("%d bytes come, and %d go", written, got)
		}
	}
}
