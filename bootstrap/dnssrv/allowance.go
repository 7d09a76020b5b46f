package dnssrv

import (
	"hash/maphash"
	"net/netip"
	"time"
)

// Anybody can send a query over UDP with a forged source address, whose owner then gets the
// answer. To be useless for flooding others, this server sends answers that are not much larger
// than the query, and no larger at all after many answers to one network. A shortened answer
// says so. A real client then repeats the query over TCP, which proves its address.
const (
	// maxGrowth is how many times as large as its question an answer may be.
	maxGrowth = 4
	// maxGrown is how many such answers a network gets in a second.
	maxGrown = 50
	// networks limits the memory. Networks with the same slot share its allowance; at worst
	// their clients must connect over TCP.
	networks = 4096
)

// allowance says how large answers over UDP may be. It belongs to the UDP loop.
type allowance struct {
	seed  maphash.Seed
	now   func() time.Time
	grown [networks]struct{ second, answers int64 }
}

func newAllowance() *allowance {
	return &allowance{seed: maphash.MakeSeed(), now: time.Now}
}

// allowedSize counts a query against its source network, and returns the maximum size of the response.
func (a *allowance) allowedSize(from netip.Addr, querySize int) int {
	from = from.Unmap().WithZone("")
	if from.IsLoopback() {
		return udpSize // a response to loopback cannot flood another host
	}

	bits := 24
	if from.Is6() {
		bits = 56 // the prefix that an ISP typically assigns to one customer
	}
	network, err := from.Prefix(bits)
	if err != nil {
		return querySize
	}

	bucket := &a.grown[maphash.Comparable(a.seed, network)%networks]
	if now := a.now().Unix(); bucket.second != now {
		bucket.second = now
		bucket.answers = 0
	}
	if bucket.answers++; bucket.answers > maxGrown {
		return querySize
	}
	return maxGrowth * querySize
}
