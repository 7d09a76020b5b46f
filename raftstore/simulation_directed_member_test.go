package raftstore

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A member whose log lacks its removal stops only when a majority of the others says that it was removed. A
// single one may be wrong, or may have a membership that was never committed.
func TestNode_removalConfirmedByMajority(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, _ := s.leader(t)
		others := s.others(lead)
		leaving := others[0]
		other := others[1]
		removed := func(id uint64) bool { return id == leaving.id }

		// The other member no longer has it among its peers, and tells it why.
		other.mesh.KnowRemoved(removed)
		other.mesh.SetPeers(memPeers(other.id, lead.id))
		s.net.reset(leaving.id, other.id)
		time.Sleep(10 * simElection)
		if status := statusOf(leaving.mesh, other.id); status.LastError == nil {
			t.Fatal("ineffective test: nobody said that it was removed")
		}

		select {
		case <-leaving.node.Gone():
			t.Fatal("the member stopped although only one of two peers reported its removal")
		default:
		}

		s.isolate(leaving.id)
		lead, _ = s.leader(t)
		index, _ := lead.node.Membership()
		if _, err := lead.node.Change(context.Background(), index, Change{Op: OpRemove, ID: leaving.id}); err != nil {
			t.Fatal(err)
		}

		lead.mesh.KnowRemoved(removed)
		s.net.heal()
		s.net.reset(leaving.id, 0)
		select {
		case <-leaving.node.Gone():
		case <-time.After(simRecovery):
			t.Fatal("the member keeps running although all peers report its removal")
		}
	})
}

// In a scale-down, several members leave while another one restarts. Each must stop, or its clients would wait there.
func TestNode_removalWithoutMajority(t *testing.T) {
	runScenario(t, 5, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		propose(t, lead.node, term, "x")
		s.awaitApplied(t, s.runs(), "x")

		others := s.others(lead)
		leaving := others[:2]
		down := others[2]
		s.isolate(down.id)
		for _, out := range leaving {
			index, _ := lead.node.Membership()
			if _, err := lead.node.Change(t.Context(), index, Change{Op: OpRemove, ID: out.id}); err != nil {
				t.Fatal(err)
			}
		}

		leaving[1].mesh.Close()
		select {
		case <-leaving[0].node.Gone():
		case <-time.After(simRecovery):
			t.Fatal("the first removed member keeps running")
		}
	})
}

// A leader that is stopped gracefully hands leadership over before its connections end. The
// new leader leads the next term.
func TestNode_closeWaitsForTheNextLeader(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		propose(t, lead.node, term, "x")
		s.awaitApplied(t, s.runs(), "x")

		began := time.Now()
		if err := lead.node.Close(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > simElection/2 {
			t.Errorf("closed after %v", took)
		}

		others := s.others(lead)
		if now := max(others[0].node.Term(), others[1].node.Term()); now != term+1 {
			t.Errorf("the newest term is %d after term %d", now, term)
		}

		next := s.awaitNewLeader(t, lead, term)
		propose(t, next.node, term+1, "by the next")
		if took := time.Since(began); took > simElection/2 {
			t.Errorf("committed after %v", took)
		}
	})
}

// A leader of two members that must remove itself while it is cut off does not leave a cluster
// that can elect no leader.
func TestNode_leaderOfTwoRemovesItself(t *testing.T) {
	runScenario(t, 2, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		propose(t, lead.node, term, "x")

		s.isolate(lead.id)
		ctx, cancel := context.WithTimeout(context.Background(), simElection/5)
		defer cancel()
		index, _ := lead.node.Membership()
		_, err := lead.node.Change(ctx, index, Change{Op: OpRemove, ID: lead.id})
		if err == nil {
			t.Error("committed by one of two")
		}

		time.Sleep(2 * simElection)
		s.net.heal()
		s.net.reset(0, 0)
		lead, term = s.leader(t)
		propose(t, lead.node, term, "y")
	})
}

// A heartbeat waits until earlier messages are handled. It does not use raft's fast path beside
// the main loop (hashicorp/raft issue 695).
func TestTransport_heartbeatsWaitTheirTurn(t *testing.T) {
	_, a, b := transportPair(t)
	b.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.Error("a heartbeat went past raft's main loop")
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	})

	p, err := a.AppendEntriesPipeline(peer2, "")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.AppendEntries(entry(1), &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
	first := receiveRPC(t, b)

	answered := make(chan error, 1)
	go func() {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: testHeader, Term: 1}
		answered <- a.AppendEntries(peer2, "", heartbeat, &raft.AppendEntriesResponse{})
	}()
	second := receiveRPC(t, b)
	if got := second.Command.(*raft.AppendEntriesRequest); len(got.Entries) != 0 {
		t.Fatalf("second came %+v", got)
	}

	first.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
	second.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
}
