package dev

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// devDNSPort is the preferred port for DNS.
	devDNSPort = 2353
	// devPortTries bounds the search for each free port or pair; the next one
	// is devPortStep further, which keeps the three kinds of port apart, and
	// away from firstEphemeralPort.
	devPortTries = 100
	devPortStep  = 10
	// firstEphemeralPort is the first port that Linux takes for outgoing connections.
	// One of them could have a member's port at the next start.
	firstEphemeralPort = 32768
	// devPortTimeout is how long members that a killed dev left behind may
	// take to give their ports back.
	devPortTimeout = 10 * time.Second
	devPortPoll    = 50 * time.Millisecond
)

// devClientPorts are the preferred client ports of the members. The first three are those of etcd's Procfile.
var devClientPorts = [devMaxMembers]int{2379, 22379, 32379, 12379, 14379, 24379, 26379}

// portFallback is a port that dev uses because the usual one is taken.
type portFallback struct {
	purpose         string
	port, preferred int
}

// String names the process that has the usual port.
func (d portFallback) String() string {
	return fmt.Sprintf("%d for %s instead of %s", d.port, d.purpose, takenBy(d.preferred))
}

// chooseDevState names n members and chooses their ports, the usual ones if they are free. free checks every
// port; the DNS port must also pass freeForDNS.
func chooseDevState(n int, free, freeForDNS func(port int) bool) (s devState, detours []portFallback, err error) {
	dnsPortFree := func(port int) bool { return free(port) && freeForDNS(port) }
	pairFree := func(port int) bool { return free(port) && free(port+1) }

	find := func(usual int, use string, isFree func(int) bool) (int, error) {
		for i := range devPortTries {
			port := usual + i*devPortStep
			// Search downwards if searching upwards could reach the ephemeral ports.
			if usual+devPortTries*devPortStep > firstEphemeralPort {
				port = usual - i*devPortStep
			}
			if !isFree(port) {
				continue
			}
			if i > 0 {
				detours = append(detours, portFallback{purpose: use, port: port, preferred: usual})
			}
			return port, nil
		}
		return 0, fmt.Errorf("no free port for %s: tried %d, and %d more in steps of %d", use, usual, devPortTries-1, devPortStep)
	}

	s.Format = devStateFormat
	if s.DNSPort, err = find(devDNSPort, "DNS", dnsPortFree); err != nil {
		return s, nil, err
	}

	for i := range n {
		m := devMemberState{Name: devMemberName(i)}
		if m.ClientPort, err = find(devClientPorts[i], "clients of "+m.Name, pairFree); err != nil {
			return s, nil, err
		}
		m.PeerPort = m.ClientPort + 1
		s.Members = append(s.Members, m)
	}
	return s, detours, nil
}

// takenBy returns which process has a usual port, or the one after it.
func takenBy(port int) string {
	for _, p := range []int{port, port + 1} {
		if owner, ok := findPortOwner(p); ok {
			return fmt.Sprintf("%d, which is used by %s", p, owner)
		}
	}
	return fmt.Sprintf("%d, which is in use", port)
}

// freeTCP reports whether a member could listen on the port.
func freeTCP(port int) bool {
	l, err := net.Listen("tcp4", devAddr(port))
	if err != nil {
		return false
	}
	return l.Close() == nil
}

// freeUDP is freeTCP for datagrams.
func freeUDP(port int) bool {
	c, err := net.ListenPacket("udp4", devAddr(port))
	if err != nil {
		return false
	}
	return c.Close() == nil
}

// awaitPorts refuses to continue a cluster when somebody has one of its ports.
func (d *dev) awaitPorts(ctx context.Context) error {
	d.awaitOrphans(ctx)
	for _, p := range d.state.allPorts() {
		if freeTCP(p.number) && (!p.udp || freeUDP(p.number)) {
			continue
		}
		ownerName := "another process"
		if owner, known := findPortOwner(p.number); known {
			ownerName = owner.String()
		}
		return fmt.Errorf("port %d (%s) is in use by %s: stop it, start another cluster with a different --dir, or recreate this one with --reset",
			p.number, p.purpose, ownerName)
	}
	return nil
}

// awaitOrphans waits for the members of an earlier run to exit, which they do automatically after dev is killed.
// It returns one that is still running at the timeout, or nil.
func (d *dev) awaitOrphans(ctx context.Context) *portOwner {
	ctx, cancel := context.WithTimeout(ctx, devPortTimeout)
	defer cancel()
	stray := d.findOrphan()
	if stray == nil {
		return nil
	}
	d.out.line("waiting", "for process %d, a member from an earlier run, to exit", stray.pid)
	for range wait.Every(ctx, devPortPoll) {
		if stray = d.findOrphan(); stray == nil {
			break
		}
	}
	return stray
}

// findOrphan finds a process that runs from dev's copy of the program and has
// a port of the cluster.
func (d *dev) findOrphan() *portOwner {
	for _, p := range d.state.allPorts() {
		if freeTCP(p.number) {
			continue
		}
		if owner, ok := findPortOwner(p.number); ok && owner.runs(d.dir.programPath()) {
			return &owner
		}
	}
	return nil
}
