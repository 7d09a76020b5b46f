package readahead

import (
	"math/rand/v2"
	"testing"
)

// A sequential reader rarely waits, and a random reader causes little unused readahead.
func TestWindow_follows(t *testing.T) {
	const base, record, records = 1 << 30, 3000, 20_000
	order := rand.New(rand.NewPCG(1, 1)).Perm(records)
	for _, tt := range []struct {
		name         string
		nth          func(i int) int
		waits, bytes int // at most
	}{
		{"forwards", func(i int) int { return i }, 10, records * record * 11 / 10},
		{"backwards", func(i int) int { return records - i }, 10, records * record * 11 / 10},
		{"at random", func(i int) int { return order[i] }, records, records * minWindow * 3 / 2},
	} {
		var w Window
		asked := map[uintptr]bool{}
		waits := 0
		bytes := 0

		for i := range records {
			at := uintptr(base + tt.nth(i)*record)
			if !asked[at&^(minWindow-1)] || !asked[(at+record-1)&^(minWindow-1)] {
				waits++
			}

			w.reach(at, at+record, func(from, size uintptr) {
				for part := from; part < from+size; part += minWindow {
					if !asked[part] || tt.name == "at random" { // whose file is too large for the cache
						bytes += minWindow
					}
					asked[part] = true
				}
			})
			if !asked[at&^(minWindow-1)] || !asked[(at+record-1)&^(minWindow-1)] {
				t.Fatalf("%s: record %d was not prefetched", tt.name, i)
			}
		}

		if waits > tt.waits || bytes > tt.bytes {
			t.Errorf("%s: %d waits for %d bytes, want at most %d and %d", tt.name, waits, bytes, tt.waits, tt.bytes)
		}
	}
}
