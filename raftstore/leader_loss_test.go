package raftstore

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
)

// longElectionTimeout is an election timeout with which the first leader stays, on a busy machine too.
// That leader does not wait for it: see startFirstElection.
const longElectionTimeout = 20 * time.Second

// openCluster opens n nodes with ids 1 to n on loopback ports.
func openCluster(t *testing.T, n int, election time.Duration) []*Node {
	t.Helper()
	conf := &conclavepb.Configuration{}
	var listeners []net.Listener
	for i := range n {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, ln)
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: uint64(i + 1), PeerUrls: []string{"http://" + ln.Addr().String()}})
	}

	var nodes []*Node
	for i := range n {
		reg := prometheus.NewRegistry()
		mesh := NewMesh(mesh.Config{
			Self: uint64(i + 1), ClusterID: 9, Instance: fmt.Sprint(i), ElectionTimeout: election, Log: zerolog.Nop(), Registry: reg,
		})
		mesh.Serve(listeners[i])
		node, err := Open(Config{
			Dir: t.TempDir(), Self: uint64(i + 1), Mesh: mesh, Machine: &toyMachine{}, Bootstrap: conf,
			OpenTerm:        func(uint64) []byte { return []byte("open") },
			ElectionTimeout: election, RequestTimeout: testTimeout,
			PreVote: true, Log: zerolog.Nop(), Registry: reg,
		})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { node.Close(); mesh.Close() })
		nodes = append(nodes, node)
	}
	return nodes
}

// leaderAmong waits until one of nodes leads an open term, and returns it. The member with the ID except is ignored.
func leaderAmong(t *testing.T, nodes []*Node, except uint64) *Node {
	t.Helper()
	var found *Node
	testkit.Until(t, "a leader", func() bool {
		for _, n := range nodes {
			leadership := n.leadership()
			if leadership.Leader == n.cfg.Self && leadership.Leader != except && n.openTerm.Load() == leadership.Term {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

// A leader whose process exits is replaced before an election timeout could notice its silence. On a
// busy machine that may take too long once, but not every time.
func TestNode_lostLeaderIsReplacedImmediately(t *testing.T) {
	const election = 4 * time.Second
	var took []time.Duration
	for range 4 {
		took = append(took, measureFailover(t, election))
		if took[len(took)-1] < election/2 {
			return
		}
	}
	t.Fatalf("leaders were replaced after %v, as late as by silence (%v)", took, election/2)
}

// measureFailover ends the leader of a new cluster, and returns how long it takes until another one
// leads.
func measureFailover(t *testing.T, election time.Duration) time.Duration {
	t.Helper()
	nodes := openCluster(t, 3, election)
	old := leaderAmong(t, nodes, 0)
	var survivors []*Node
	for _, n := range nodes {
		if n != old {
			survivors = append(survivors, n)
		}
	}

	before := time.Now()
	old.cfg.Mesh.Close() // as the kernel would: connections and listener are gone
	leaderAmong(t, survivors, old.cfg.Self)
	return time.Since(before)
}

// No leader loss is detected while the leader's process runs, even if another member exits.
func TestNode_noLeaderLoss(t *testing.T) {
	nodes := openCluster(t, 3, longElectionTimeout)
	leader := leaderAmong(t, nodes, 0)
	for _, n := range nodes {
		if n.leaderLoss(n.leadership(), 0) != nil {
			t.Errorf("member %d considers a running leader lost", n.cfg.Self)
		}
	}

	term := leader.Term()
	for _, n := range nodes {
		if n != leader {
			n.cfg.Mesh.Close()
			break
		}
	}
	propose(t, leader, term, "still leading")
	if leader.Term() != term {
		t.Errorf("a follower's exit moved the term from %d to %d", term, leader.Term())
	}
}
