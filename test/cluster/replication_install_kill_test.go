//go:build interop

package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// A member that is killed while it receives the state of 160 MiB gets the rest after its restart,
// although the leader's state has changed meanwhile.
func TestInstall_continuesAfterAKill(t *testing.T) {
	t.Parallel()
	g := newGroupOnDisk(t, 3, false)
	peers := forwardPeers(t, g)
	launch := func(m *member) {
		m.Launch("--snapshot-count", "100", "--snapshot-catchup-entries", "10", "--listen-peer-urls", peers.listenURLs[m])
	}
	for _, m := range g.Members {
		launch(m)
	}
	g.AwaitReady()

	lagging := g.Members[2]
	lagging.Proc.Stop()
	client := g.Client(g.Members[:2]...)
	value := strings.Repeat("x", 1<<20)
	put := func(from, to int) {
		for i := from; i < to; i++ {
			if _, err := client.Put(t.Context(), fmt.Sprint("key", i), value); err != nil {
				t.Fatal(err)
			}
		}
	}
	put(0, 160)
	awaitTruncation(g.Members[:2])

	const received = 30 << 20
	part := filepath.Join(lagging.DataDir, "member", "snap", "db.part")
	peers.limit(&byteQuota{limit: 2 * received}) // so the transfer cannot complete, however late the kill is
	launch(lagging)
	lagging.Proc.Await(serveTimeout, "to receive a part of the state", func() error {
		info, err := os.Stat(part)
		if err == nil && info.Size() < received {
			err = fmt.Errorf("it has %d bytes", info.Size())
		}
		return err
	})

	lagging.Proc.Kill()
	partial, err := os.Stat(part)
	if err != nil {
		t.Fatal(err)
	}

	peers.limit(nil)
	put(160, 165)
	launch(lagging)
	lagging.AwaitReady()
	if !strings.Contains(lagging.Proc.Output(), "installed a snapshot from the leader") {
		t.Error("the member caught up without a snapshot install, so the test proves nothing")
	}

	bytesAfterRestart := 0.0 // bytes from both peers, including other traffic
	for _, count := range scrape(t, lagging.ClientURL()+"/metrics")["etcd_network_peer_received_bytes_total"].counts {
		bytes, err := strconv.ParseFloat(count, 64)
		if err != nil {
			t.Fatal(err)
		}
		bytesAfterRestart += bytes
	}
	state, err := os.Stat(filepath.Join(lagging.DataDir, "member", "snap", "db"))
	if err != nil {
		t.Fatal(err)
	}
	// The upper bound allows for other traffic, but not for sending the received part again.
	if missingBytes := state.Size() - partial.Size(); bytesAfterRestart < float64(missingBytes/2) || bytesAfterRestart > float64(missingBytes+received*2/3) {
		t.Errorf("%.0f MiB of %d were received after the restart", bytesAfterRestart/(1<<20), state.Size()>>20)
	}

	if out, err := lagging.Ctl(conclave, "--command-timeout", "1m", "endpoint", "hashkv", "--cluster"); err != nil {
		t.Errorf("%v %s", err, out)
	}
}

// forwardedPeers has a forwarder at the advertised peer URL of each member of a plaintext cluster.
// All members need one, because a transfer can use a connection that either side dialed.
type forwardedPeers struct {
	listenURLs map[*member]string // for --listen-peer-urls
	forwarders []*forwarder
}

func forwardPeers(t *testing.T, g *group) forwardedPeers {
	t.Helper()
	p := forwardedPeers{listenURLs: map[*member]string{}}
	for _, m := range g.Members {
		target := net.JoinHostPort(m.IP, freePort(t))
		p.listenURLs[m] = "http://" + target
		p.forwarders = append(p.forwarders, forward(t, net.JoinHostPort(m.IP, m.PeerPort), target))
	}
	return p
}

// limit makes all new peer connections share a quota.
func (p forwardedPeers) limit(quota *byteQuota) {
	for _, f := range p.forwarders {
		f.quota.Store(quota)
	}
}

// awaitTruncation waits until each of the members has truncated its log. They do so some time
// after the writes, and until then another member can catch up without an install.
func awaitTruncation(members []*member) {
	for _, m := range members {
		m.Proc.AwaitOutput(serveTimeout, "truncated the log")
	}
}
