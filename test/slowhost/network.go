//go:build linux

package slowhost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
)

// Network is a set of hosts with a link between each pair.
type Network struct {
	Hosts []*Host

	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Available returns why a Network cannot run here, or nil.
func Available() error {
	if os.Geteuid() != 0 {
		return errors.New("creating network namespaces needs root")
	}
	if _, err := os.Stat(tunDevice); err != nil {
		return err
	}
	_, err := exec.LookPath("ip")
	return err
}

// New creates hosts with perfect links and disks. The seed selects the packets that a link loses.
// The caller must Close the Network.
func New(hosts int, seed uint64) (*Network, error) {
	ctx, cancel := context.WithCancel(context.Background())
	n := &Network{cancel: cancel}

	addr := subnet.Addr()
	for range hosts {
		addr = addr.Next()
		h := &Host{Addr: addr, calls: make(chan func()), closed: ctx.Done(), routes: map[netip.Addr]*route{}}
		n.Hosts = append(n.Hosts, h)
		n.running.Go(h.serveCalls)

		if err := h.Do(h.setUp); err != nil {
			n.Close()
			return nil, fmt.Errorf("create host %s: %w", addr, err)
		}
		n.running.Go(func() { h.Disk.serve(ctx) })
	}

	for i, from := range n.Hosts {
		for j, to := range n.Hosts {
			if from == to {
				continue
			}
			r := newRoute(rand.NewPCG(seed, uint64(i*hosts+j)))
			from.routes[to.Addr] = r
			n.running.Go(func() { r.deliver(ctx, to.tun) })
		}
		n.running.Go(from.forward)
	}
	return n, nil
}

// SetLinks changes all links.
func (n *Network) SetLinks(link Link) {
	for _, h := range n.Hosts {
		n.SetLinksOf(h, link)
	}
}

// SetLinksOf changes the links between one host and the others.
func (n *Network) SetLinksOf(h *Host, link Link) {
	for _, other := range n.Hosts {
		if other != h {
			h.routes[other.Addr].link.Store(&link)
			other.routes[h.Addr].link.Store(&link)
		}
	}
}

// Dial opens a TCP connection from within the host that has the address, so it crosses no link.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for _, h := range n.Hosts {
		if h.Addr == target.Addr() {
			return h.dial(ctx, target)
		}
	}
	return nil, fmt.Errorf("no host has the address %s", address)
}

// Close removes the hosts. The caller must first stop their processes.
func (n *Network) Close() {
	n.cancel()
	for _, h := range n.Hosts {
		_ = h.tun.Close() // fails only if it was never opened
	}
	n.running.Wait()
}
