package raftstore

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
)

const kindEcho mesh.Kind = 77

// echo responds with the request's payload.
func echo(_ context.Context, _ uint64, payload []byte) ([]byte, error) { return payload, nil }

// tcpPair is members 1 and 2 on loopback, connected both ways and closed at the test's end.
func tcpPair(t testing.TB) (a, b *Mesh) {
	t.Helper()
	var all []*Mesh
	urls := map[uint64][]string{}
	for id := uint64(1); id <= 2; id++ {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		m := NewMesh(mesh.Config{Self: id, ClusterID: 0xc1, Instance: fmt.Sprint(id), ElectionTimeout: time.Second, Log: zerolog.Nop()})
		t.Cleanup(m.Close)
		m.Serve(ln)
		all = append(all, m)
		urls[id] = []string{"http://" + ln.Addr().String()}
	}

	for i, m := range all {
		m.SetPeers(urls)
		defer awaitConnected(t, m, uint64(2-i)) // deferred until both meshes know their peer
	}
	return all[0], all[1]
}

func statusOf(m *Mesh, peer uint64) mesh.PeerStatus {
	for _, p := range m.Peers() {
		if p.ID == peer {
			return p
		}
	}
	return mesh.PeerStatus{}
}

func awaitConnected(t testing.TB, m *Mesh, peer uint64) {
	t.Helper()
	testkit.Until(t, "both connections are up", func() bool {
		p := statusOf(m, peer)
		return p.Inbound && p.Outbound
	})
}

func call(t testing.TB, m *Mesh, peer uint64, text string, within time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	answer, err := m.Call(ctx, peer, kindEcho, []byte(text))
	if err == nil && string(answer) != text {
		t.Fatalf("%q was answered with %q", text, answer)
	}
	return err
}
