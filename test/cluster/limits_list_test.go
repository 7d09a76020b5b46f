//go:build interop

package cluster_test

import "testing"

// Only Range by gRPC drops its records while they are encoded, so only it may count less than twice.
func TestLimitsRoot_loneLongListIsServed(t *testing.T) {
	const listBytes = 160_000_000

	for name, test := range map[string]struct {
		valueSize int
		flags     []string
	}{
		"small values":          {valueSize: 5000},
		"large values, grpc-go": {valueSize: 1_000_000, flags: []string{"--client-server=grpc"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCappedMember(t)
			c.start(750, append(test.flags, "GOMEMLIMIT=512MiB")...) // the cap includes the mapped database
			c.fill(listBytes/test.valueSize, test.valueSize)

			byGRPC := protocol{cappedMember: c}
			byJSON := protocol{cappedMember: c, json: true}
			for range 3 {
				byGRPC.expect(1, rangeRoute, allKeys(), "")
			}
			byGRPC.expect(1, txnRoute, repeated(1, rangeOp(allKeys())), tooMuchMemory)

			quarter := allKeys()
			quarter.Limit = int64(listBytes / 4 / test.valueSize)
			byJSON.expect(1, rangeRoute, quarter, tooMuchMemory)
		})
	}
}
