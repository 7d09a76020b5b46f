//go:build linux

package rig

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// direction is one way between two members.
type direction struct{ from, to *member }

// links decide which data passes between members. Data in a direction that is cut arrives after the
// healing, as TCP's retransmissions do, unless an end has given up the connection by then.
type links struct {
	mu      sync.Mutex
	cuts    map[direction]bool // nil while all links work
	healed  chan struct{}
	pids    map[*member]int
	blocked map[direction]bool // since the cut
}

// link returns an address that relays to a member's peer port.
func (c *Cluster) link(server *member, peer string) (string, error) {
	return c.relays.listen(func(ctx context.Context, conn net.Conn) (net.Conn, gate, error) {
		upstream, err := (&net.Dialer{}).DialContext(ctx, "tcp", peer)
		findClient := clientFinder(conn)
		return upstream, func(toServer bool) {
			if healed := c.links.blocks(findClient, server, toServer); healed != nil {
				select {
				case <-healed:
				case <-ctx.Done():
				}
			}
		}, err
	})
}

// blocks returns a channel to wait for if the direction is cut. It finds the client when it first
// matters. That is slow on a busy machine, so other connections must not wait for it.
func (l *links) blocks(findClient func(map[*member]int) *member, server *member, toServer bool) <-chan struct{} {
	l.mu.Lock()
	cut := l.cuts != nil
	pids := l.pids
	l.mu.Unlock()
	if !cut {
		return nil
	}

	client := findClient(pids)
	d := direction{server, client}
	if toServer {
		d = direction{client, server}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cuts == nil || (client != nil && !l.cuts[d]) { // a connection that its client has closed has no owner
		return nil
	}
	l.blocked[d] = true
	return l.healed
}

// clientFinder returns a function that finds the dialer of a connection, and remembers it.
func clientFinder(conn net.Conn) func(map[*member]int) *member {
	var mu sync.Mutex
	var client *member
	return func(pids map[*member]int) *member {
		mu.Lock()
		defer mu.Unlock()
		for attempt := 0; client == nil && attempt < 3; attempt++ { // the kernel's list is not a snapshot
			client = dialer(conn, pids)
		}
		return client
	}
}

// dialer returns the member whose process has the other end of an accepted connection, or nil. All
// members connect from the same IP address, and TLS hides what they say.
func dialer(conn net.Conn, pids map[*member]int) *member {
	table, _ := os.ReadFile("/proc/net/tcp") // without it everything is held, and the fault fails
	local := fmt.Sprintf(":%04X", conn.RemoteAddr().(*net.TCPAddr).Port)
	remote := fmt.Sprintf(":%04X", conn.LocalAddr().(*net.TCPAddr).Port)

	for line := range strings.Lines(string(table)) {
		if !strings.Contains(line, local) {
			continue
		}
		f := strings.Fields(line)
		if len(f) < 10 || !strings.HasSuffix(f[1], local) || !strings.HasSuffix(f[2], remote) {
			continue
		}

		for m, pid := range pids {
			fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
			for _, fd := range fds {
				if target, err := os.Readlink(fd); err == nil && target == "socket:["+f[9]+"]" {
					return m
				}
			}
		}
	}
	return nil
}

// cut stops the data in the given directions. No member may restart until heal.
func (l *links) cut(members []*member, cuts []direction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts = map[direction]bool{}
	l.blocked = map[direction]bool{}
	l.pids = map[*member]int{}
	l.healed = make(chan struct{})
	for _, d := range cuts {
		l.cuts[d] = true
	}
	for _, m := range members {
		l.pids[m] = m.Process.Pid()
	}
}

// hasBlocked reports whether data has been stopped in a direction that is cut.
func (l *links) hasBlocked() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for d := range l.cuts {
		if l.blocked[d] {
			return true
		}
	}
	return false
}

func (l *links) heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts = nil
	close(l.healed)
}
