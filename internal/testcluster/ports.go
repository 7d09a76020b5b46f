package testcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
)

// Ports below those that Linux gives to outgoing connections: while a member is
// down, no such connection takes its port.
const (
	firstPort = 10_000
	endPort   = 32_768
)

// A process takes its ports from blocks of its own, and listens on the first port of each until it
// ends. So the tests of another package do not take the port of a member that is down, either.
const blockPorts = 32

var (
	portsMu sync.Mutex
	blocks  []net.Listener // the garbage collector would close them
	unused  []int          // of the last block
)

// FreePorts finds n ports of 127.0.0.1 on which nobody listens, by TCP or by
// UDP. No port is given twice, not even to two processes that run at the same time.
func FreePorts(t testing.TB, n int) []string {
	t.Helper()
	ports, err := FindPorts(n)
	if err != nil {
		t.Fatal(err)
	}
	return ports
}

// FindPorts is FreePorts for callers without a testing.TB.
func FindPorts(n int) ([]string, error) {
	portsMu.Lock()
	defer portsMu.Unlock()
	var out []string
	for len(out) < n {
		if len(unused) == 0 && !takeBlock() {
			return nil, fmt.Errorf("found %d of %d free ports from %d to %d", len(out), n, firstPort, endPort-1)
		}
		if port := unused[0]; free(port) {
			out = append(out, strconv.Itoa(port))
		}
		unused = unused[1:]
	}
	return out, nil
}

func takeBlock() bool {
	for _, block := range rand.Perm((endPort - firstPort) / blockPorts) {
		first := firstPort + block*blockPorts
		ln, err := net.Listen("tcp", loopback(first))
		if err != nil {
			continue
		}
		blocks = append(blocks, ln)
		for port := first + 1; port < first+blockPorts; port++ {
			unused = append(unused, port)
		}
		return true
	}
	return false
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func free(port int) bool {
	addr := loopback(port)
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer ln.Close()
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	return udp.Close() == nil
}
