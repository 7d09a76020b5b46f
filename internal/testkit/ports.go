package testkit

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// The range is below Linux's ephemeral ports, so the kernel never assigns one of them.
const (
	firstPort = 10_000
	endPort   = 32_768
)

// A process takes its ports from blocks. It locks a block against other processes by listening on
// the block's first port until it exits.
const blockPorts = 32

var (
	mu     sync.Mutex
	blocks []net.Listener // referenced so that the garbage collector does not close them
	unused []int          // ports left in the last block
)

// Ports returns n ports that are free on 127.0.0.1 for TCP and UDP. No port is returned twice,
// even to two processes that run at the same time.
//
// It is for tests that cannot hold a listener: a child process binds the port, a server restarts on
// it, or nothing may listen there. Other tests listen on port 0 and keep the listener.
func Ports(t testing.TB, n int) []string {
	t.Helper()
	ports, err := FindPorts(n)
	if err != nil {
		t.Fatal(err)
	}
	return ports
}

// Addr reserves one port and returns it as 127.0.0.1:PORT.
func Addr(t testing.TB) string {
	t.Helper()
	return net.JoinHostPort("127.0.0.1", Ports(t, 1)[0])
}

// FindPorts is Ports for callers without a testing.TB.
func FindPorts(n int) ([]string, error) {
	mu.Lock()
	defer mu.Unlock()
	var out []string
	for len(out) < n {
		if len(unused) == 0 && !takeBlock() {
			return nil, fmt.Errorf("found %d of %d free ports from %d to %d", len(out), n, firstPort, endPort-1)
		}
		if port := unused[0]; isPortFree(port) {
			out = append(out, strconv.Itoa(port))
		}
		unused = unused[1:]
	}
	return out, nil
}

// takeBlock locks a random free block and adds its ports to unused. It reports whether it found one. mu is held.
func takeBlock() bool {
	for _, block := range rand.Perm((endPort - firstPort) / blockPorts) {
		first := firstPort + block*blockPorts
		if overlapsDev(first, first+blockPorts-1) {
			continue
		}
		ln, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(first)))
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

// overlapsDev reports whether a block includes a port that tests of `conclave dev` may bind without
// a reservation: N379 and N380, or their first two fallbacks.
func overlapsDev(first, last int) bool { return first%1000 <= 400 && last%1000 >= 379 }

// isPortFree reports whether a port can be bound for TCP and UDP. It keeps other goroutines from forking
// meanwhile: a child would inherit the socket, and hold the port until its program starts. Package
// net is not used, because it takes the same lock on macOS.
func isPortFree(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		socket, err := syscall.Socket(syscall.AF_INET, kind, 0)
		if err != nil {
			return false
		}
		err = syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
		if errors.Join(err, syscall.Close(socket)) != nil {
			return false
		}
	}
	return true
}
