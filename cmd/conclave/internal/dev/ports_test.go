package dev

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func anyPort(int) bool { return true }

func TestDevPorts_defaults(t *testing.T) {
	s, detours, err := chooseDevState(7, anyPort, anyPort)
	if err != nil || len(detours) != 0 {
		t.Fatalf("detours %v, error %v", detours, err)
	}
	const want = "2379/2380, 22379/22380, 32379/32380, 12379/12380, 14379/14380, 24379/24380, 26379/26380 for clients/peers, 2353 for DNS"
	if got := s.ports(); got != want {
		t.Errorf("ports %s\nwant  %s", got, want)
	}
	if err := s.check(); err != nil {
		t.Errorf("the chosen state is refused: %v", err)
	}
}

func TestDevPorts_someTaken(t *testing.T) {
	taken := map[int]bool{2353: true, 2363: true, 2380: true, 22379: true, 22389: true}
	s, detours, err := chooseDevState(3, func(p int) bool { return !taken[p] }, func(p int) bool { return p != 2373 })
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.ports(), "2389/2390, 22399/22400, 32379/32380 for clients/peers, 2383 for DNS"; got != want {
		t.Errorf("ports %s\nwant  %s", got, want)
	}
	if len(detours) != 3 || !strings.Contains(detours[1].String(), "2389 for clients of m1 instead of 2379") {
		t.Errorf("detours %v", detours)
	}
}

func TestDevPorts_noneFree(t *testing.T) {
	_, _, err := chooseDevState(1, func(int) bool { return false }, anyPort)
	if err == nil || !strings.Contains(err.Error(), "no free port for DNS: tried 2353, and 99 more in steps of 10") {
		t.Fatalf("error %v", err)
	}
}

func TestDevPorts_neverTwice(t *testing.T) {
	for range 200 {
		random := func(int) bool { return rand.IntN(3) > 0 }
		s, _, err := chooseDevState(7, random, random)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.check(); err != nil {
			t.Fatalf("%+v: %v", s, err)
		}
	}
}

func TestTaker_thisProcess(t *testing.T) {
	l, err := net.Listen("tcp", testkit.Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // a test's listener
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close() //nolint:errcheck // likewise

	tcp, udp := l.Addr().(*net.TCPAddr).Port, c.LocalAddr().(*net.UDPAddr).Port
	if freeTCP(tcp) || freeUDP(udp) {
		t.Error("a port in use counts as free")
	}

	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		return // port owners can only be found on Linux
	}
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	for _, port := range []int{tcp, udp} {
		owner, ok := findPortOwner(port)
		if !ok || owner.pid != os.Getpid() || !owner.runs(executable) {
			t.Errorf("owner of port %d: %+v, %v; want process %d, %s", port, owner, ok, os.Getpid(), executable)
		}
		if !strings.Contains(owner.String(), fmt.Sprintf("process %d (", os.Getpid())) {
			t.Errorf("the port owner is described as %s", owner)
		}
	}

	l.Close() //nolint:errcheck // asked again below
	if owner, ok := findPortOwner(tcp); ok {
		t.Errorf("a closed port is taken by %s", owner)
	}
}

func TestListeningInodes_table(t *testing.T) {
	const table = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 111 1 0 100 0 0 10 0
   1: 0100007F:094B 0100007F:1234 01 00000000:00000000 00:00000000 00000000     0        0 222 1 0 100 0 0 10 0
   2: 0100007F:1234 0100007F:094B 0A 00000000:00000000 00:00000000 00000000     0        0 333 1 0 100 0 0 10 0
   3: 00000000000000000000000000000000:094B 00000000000000000000000000000000:0000 07 00000000:00000000 00:00000000 00000000 0 0 444 2 0 0
   4: short
`
	found := listeningInodes(table, 2379)
	if len(found) != 2 || !found["111"] || !found["444"] {
		t.Errorf("found %v, want 111 and 444", found)
	}
}

// ports lists the ports for comparison.
func (s devState) ports() string {
	var pairs []string
	for _, m := range s.Members {
		pairs = append(pairs, fmt.Sprintf("%d/%d", m.ClientPort, m.PeerPort))
	}
	return fmt.Sprintf("%s for clients/peers, %d for DNS", strings.Join(pairs, ", "), s.DNSPort)
}
