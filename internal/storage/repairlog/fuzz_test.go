package repairlog

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// A history with a wrong checksum is rejected. With the right one, whatever is loaded can record a repair.
func FuzzLoad(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	path := filepath.Join(f.TempDir(), "repairs.json")
	f.Add(`{"totals":{"values":2},"incidents":["2030-01-02T03:04:05Z"],"last":{"kind":"values","count":1},"unaudited":[{"kind":"lost"}]}`, false)
	f.Add(`{"scrubbed":"2030-01-02T03:04:05Z"}`, true)
	f.Add(`{"totals":null}`, false)

	f.Fuzz(func(t *testing.T, history string, damaged bool) {
		sum := crc32.ChecksumIEEE([]byte(history))
		if damaged {
			sum++
		}
		if err := os.WriteFile(path, fmt.Appendf(nil, `{"history":%s,"crc32":%d}`, history, sum), 0o600); err != nil {
			t.Fatal(err)
		}

		c, err := load(path)
		if (damaged && err == nil) || (err != nil && len(c.Totals)+len(c.Incidents)+len(c.Unaudited) > 0) {
			t.Fatalf("loaded %+v, error %v", c, err)
		}

		h := &History{data: c}
		before := c.Totals[Values]
		if h.Record(Repair{Kind: Values}); h.data.Totals[Values] != before+1 {
			t.Errorf("%d repairs became %d", before, h.data.Totals[Values])
		}
	})
}
