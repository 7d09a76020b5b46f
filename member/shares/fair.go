package shares

import (
	"net/netip"

	"github.com/conclave-kv/conclave/internal/base/fair"
)

// A Caller identifies a client by its Name or, without one, by its Addr. It is comparable. The zero Caller is
// the member itself.
type Caller = fair.Client

// A Flow is the requests of one Caller for the keys of one Prefix.
type Flow = fair.Flow

// A Queue returns items in fair order. It is not safe for concurrent use.
type Queue[T any] = fair.Queue[T]

// A Semaphore is held by as many requests as it has Seats. Waiting callers acquire it in fair order.
type Semaphore = fair.Semaphore

// At returns the caller for clients without a name at an address. Those in one IPv6 /64 are one caller.
func At(addr netip.Addr) Caller { return fair.At(addr) }

// prefixOf returns the part of a key that it is counted for: up to the second slash after the first
// byte, such as /registry/pods/. Without a slash there is none.
func prefixOf(key []byte) []byte { return fair.PrefixOf(key) }
