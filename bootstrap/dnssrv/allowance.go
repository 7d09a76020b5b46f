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
	// maxAmplification is how many times as large as its question an answer may be.
	maxAmplification = 4
	// maxAmplifiedPerSecond is how many such answers a network gets in a second.
	maxAmplifiedPerSecond = 50
	// limiterSlots limits the memory. Networks with the same slot share its allowance; at worst
	// their clients must connect over TCP.
	limiterSlots = 4096
)

// responseLimiter says how large answers over UDP may be. It belongs to the UDP loop.
type responseLimiter struct {
	seed      maphash.Seed
	now       func() time.Time
	amplified [limiterSlots]struct{ second, answers int64 }
}

func newResponseLimiter() *responseLimiter {
	return &responseLimiter{seed: maphash.MakeSeed(), now: time.Now}
}

// allowedSize counts a query against its source network, and returns the maximum size of the response.
func (a *responseLimiter) allowedSize(from netip.Addr, querySize int) int {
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

	bucket := &a.amplified[maphash.Comparable(a.seed, network)%limiterSlots]
	if now := a.now().Unix(); bucket.second != now {
		bucket.second = now
		bucket.answers = 0
	}
	if bucket.answers++; bucket.answers > maxAmplifiedPerSecond {
		return querySize
	}
	return maxAmplification * querySize
}
