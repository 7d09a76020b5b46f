//go:build linux

package slowhost

import (
	"flag"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var hostsFlag = flag.Bool("hosts", false, "also run the test that creates hosts")

func TestRoute_losesPackets(t *testing.T) {
	r := newRoute(rand.NewPCG(1, 1))
	r.link.Store(&Link{LossPercent: 2})
	for range 10_000 {
		r.send(nil)
	}

	if lost := 10_000 - len(r.inFlight); lost < 150 || lost > 250 {
		t.Errorf("lost %d of 10,000 packets, want about 200", lost)
	}
}

func TestRoute_limitsBandwidth(t *testing.T) {
	r := newRoute(rand.NewPCG(1, 1))
	r.link.Store(&Link{Mbit: 10})
	began := time.Now()
	for range 1000 {
		r.send(make([]byte, 1250)) // a millisecond each
	}

	// The router buffers routerBuffer of traffic, and drains one packet for each millisecond that the loop took.
	minAccepted := int(routerBuffer.Milliseconds())
	maxAccepted := minAccepted + int(time.Since(began).Milliseconds()) + 1
	if accepted := len(r.inFlight); accepted < minAccepted || accepted > maxAccepted {
		t.Errorf("accepted %d packets, want %d to %d", accepted, minAccepted, maxAccepted)
	}
}

// Only the suite runs this, because a container may have root but lack the other requirements.
func TestNetwork_delaysPacketsAndSyncs(t *testing.T) {
	if !*hostsFlag {
		testkit.SkipForSuite(t, "conditions", "creating hosts needs -hosts")
	}
	n, err := New(2, 1)
	testkit.Must(t, err)
	defer n.Close()
	client, server := n.Hosts[0], n.Hosts[1]

	var listener net.Listener
	testkit.Must(t, server.Do(func() (err error) {
		listener, err = net.Listen("tcp4", server.Addr.String()+":0")
		return err
	}))
	defer listener.Close()
	connect := func() error {
		conn, err := net.DialTimeout("tcp4", listener.Addr().String(), time.Minute)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	testkit.Must(t, err)
	defer file.Close()

	const delay = 200 * time.Millisecond
	for _, step := range []struct {
		name   string
		impair func()
		use    func() error
	}{
		{"a round trip", func() { n.SetLinks(Link{RoundTrip: delay}) }, connect},
		{"a paused sync", func() { client.Disk.Pause(delay) }, file.Sync},
		{"a slow sync", func() { client.Disk.SetSyncTime(delay) }, file.Sync},
	} {
		began := time.Now()
		step.impair()
		testkit.Must(t, client.Do(step.use))
		if took := time.Since(began); took < delay {
			t.Errorf("%s took %v, want at least %v", step.name, took, delay)
		}
	}
}
