package peerlist

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// probeTimeout bounds the wait for the first connection, and probeGrace that for the other address
// family after it (RFC 8305, connection attempt delay).
const probeTimeout, probeGrace = time.Second, 250 * time.Millisecond

// WithoutUnreachableFamily takes IP addresses with ports. If there are as many of IPv4 as of IPv6, as
// when each host has both, and only one family accepts connections, it returns that one: the other
// says nothing about the hosts' health. In all other cases it returns the list.
func WithoutUnreachableFamily(ctx context.Context, list []string) []string {
	var families [2][]string
	for _, address := range list {
		i := strings.Count(address, "[")
		families[i] = append(families[i], address)
	}
	if len(families[0]) != len(families[1]) {
		return list
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var accepts [2]atomic.Bool
	var dials sync.WaitGroup
	for i, family := range families {
		for _, address := range family {
			dials.Go(func() {
				if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
					_ = conn.Close()
					accepts[i].Store(true)
					time.AfterFunc(probeGrace, cancel)
				}
			})
		}
	}
	dials.Wait()

	for i, family := range families {
		if accepts[i].Load() && !accepts[1-i].Load() {
			return family
		}
	}
	return list
}
