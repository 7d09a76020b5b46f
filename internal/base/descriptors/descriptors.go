package descriptors

import (
	"math"
	"os"
	"syscall"
)

const (
	// reserved is reserved for files, listening sockets, sessions with peers and outgoing connections.
	reserved = 128
	// minorPorts is how many ports take ForMinorPort: HTTP on the peer port, DNS and ACME.
	minorPorts = 3
	// minFree is the number that clients leave free if the process uses more than its reserve, as a program that
	// embeds a member may.
	minFree = 64
	// minClients is the number that clients get in any case. A member without clients is of no use.
	minClients = 16
)

// A Limit is the number of descriptors that a process may have open.
type Limit int

// ProcessLimit returns the current limit of this process. Go raises it to the hard limit at startup.
func ProcessLimit() Limit {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return Limit(min(limit.Cur, math.MaxInt32))
}

// ForPeerHandshakes returns the share of connections to the peer port that have not identified themselves.
func (l Limit) ForPeerHandshakes() int { return min(max(int(l)/16, 16), 1024) }

// ForMinorPort returns the share of a port that serves few and short requests.
func (l Limit) ForMinorPort() int { return min(max(int(l)/64, 8), 256) }

// ForClients returns the share of all client, metrics, console and discovery ports together. others is
// how many descriptors are open for other purposes.
func (l Limit) ForClients(others int) int {
	limit := int(l)
	reserve := min(reserved+l.ForPeerHandshakes()+minorPorts*l.ForMinorPort(), limit/2)
	reserve = max(reserve, others+min(minFree, limit/4))
	return max(limit-reserve, minClients)
}

// Open returns how many descriptors this process has open, or 0 if the system does not list them.
// Its duration is proportional to that number.
func Open() int {
	for _, path := range []string{"/proc/self/fd", "/dev/fd"} {
		dir, err := os.Open(path)
		if err != nil {
			continue
		}
		names, err := dir.Readdirnames(-1)
		_ = dir.Close() // it was only read
		if err == nil {
			return max(len(names)-1, 0) // without dir itself
		}
	}
	return 0
}
