package adoption

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// capture records all peer traffic, in relays at the hosts' advertised ports.
type capture struct {
	running sync.WaitGroup
	mu      sync.Mutex
	streams [][]byte // one for each direction of each connection that has closed
}

// relay forwards the connections to a host until ctx is done.
func (p *capture) relay(ctx context.Context, h *host) error {
	listener, err := net.Listen("tcp", net.JoinHostPort(h.ip, "0"))
	if err != nil {
		return err
	}
	h.relayPort = fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
	context.AfterFunc(ctx, func() { listener.Close() })

	p.running.Go(func() {
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", net.JoinHostPort(h.ip, h.peerPort))
			if err != nil {
				from.Close()
				continue
			}

			context.AfterFunc(ctx, func() { from.Close() })
			p.running.Go(func() { p.record(from, to) })
			p.running.Go(func() { p.record(to, from) })
		}
	})
	return nil
}

func (p *capture) record(from, to net.Conn) {
	var stream bytes.Buffer
	io.Copy(to, io.TeeReader(from, &stream))
	from.Close()
	to.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams = append(p.streams, stream.Bytes())
}

func (p *capture) contains(part []byte) bool {
	return slices.ContainsFunc(p.streams, func(stream []byte) bool { return bytes.Contains(stream, part) })
}

// keyMaterial returns a host's keys, and whatever is replicated in the same log entries, by description.
func (c *cluster) keyMaterial(h *host) map[string][][]byte {
	var mirror pb.Mirror
	testkit.Must(c.t, proto.Unmarshal(c.read(h.mirrorFile()), &mirror))
	cas := mirror.GetGeneration()
	sealed := [][]byte{cas.GetSealedPeerKey(), cas.GetSealedClientKey(), mirror.GetTrust().GetVault().GetSealed()}
	sealed = slices.DeleteFunc(sealed, func(key []byte) bool { return len(key) == 0 })
	if len(sealed) == 0 {
		c.t.Fatalf("%s has no sealed key", h.mirrorFile())
	}
	return map[string][][]byte{
		"the cluster secret":            c.pemBlocks(h.secretFile()),
		"the peer key or certificate":   c.pemBlocks(filepath.Join(h.dataDir(), "pki", "peer.pem")),
		"the server key or certificate": c.pemBlocks(filepath.Join(h.dataDir(), "pki", "server.pem")),
		"a sealed CA key":               sealed,
		"a CA certificate":              {cas.GetPeerCa(), cas.GetClientCa()},
		"the header of a key file":      {[]byte("-----BEGIN"), []byte("AGE-SECRET-KEY"), []byte("age-encryption.org")},
	}
}

func TestPeerTraffic_hasNoKeyMaterial(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	c := newCluster(t, plaintext, 3)
	var peers capture
	t.Cleanup(peers.running.Wait)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, h := range c.hosts {
		testkit.Must(c.t, peers.relay(ctx, h))
	}

	const before, after = "written-before-the-adoption", "written-after-the-adoption"
	c.start(c.hosts...)
	c.startTraffic()
	c.asOldClient("conclave put control " + before)
	c.adoptAndMove()
	c.asOldClient("conclave put control " + after)

	kill(c.hosts...)
	stop()
	peers.running.Wait()

	t.Logf("captured %d bytes in %d streams", len(bytes.Join(peers.streams, nil)), len(peers.streams))
	if !peers.contains([]byte(before)) {
		t.Error("the capture lacks a value that was replicated in plaintext, so it proves nothing")
	}
	if peers.contains([]byte(after)) {
		t.Error("a value was replicated in plaintext after the adoption")
	}
	for _, h := range c.hosts {
		for description, parts := range c.keyMaterial(h) {
			if slices.ContainsFunc(parts, peers.contains) {
				t.Errorf("%s: the capture has %s", h.name, description)
			}
		}
	}
}
