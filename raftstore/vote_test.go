package raftstore

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Every version reads a complete vote from the files, whenever the process is killed.
func TestVoteStore_voteIsAtomicOnDisk(t *testing.T) {
	dir := t.TempDir()
	var copies []string
	logs := tracedLog(t, dir, func(string) {
		copies = append(copies, t.TempDir())
		copyTree(t, dir, copies[len(copies)-1])
	})
	defer logs.Close()

	store := &voteStore{Log: logs}
	for term := uint64(1); term <= 3; term++ { // each vote is for the member whose id is the term
		if err := errors.Join(store.SetUint64(keyLastVoteTerm, term), store.Set(keyLastVoteCand, []byte(serverID(term)))); err != nil {
			t.Fatal(err)
		}
	}

	var last uint64
	for _, dir := range copies {
		logs, err := wal.Open(dir, wal.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var id string
		if id, last = votedFor(logs); id != hexID(last) {
			t.Errorf("vote for member %s in term %d", id, last)
		}
		logs.Close()
	}
	if last != 3 {
		t.Errorf("the last vote is from term %d, want 3", last)
	}
}

// Versions up to 0.2.0 can leave a new term beside the candidate of an earlier one.
func TestNode_halfWrittenVoteIsNotRepeated(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		voter, candidate := s.others(lead)[0], s.others(lead)[1]
		s.crash(voter, false)
		s.crash(lead, false)

		logs := openSim(t, s.disks()[voter.id-1])
		if err := errors.Join(logs.Set(keyLastVoteCand, []byte(serverID(candidate.id))),
			logs.SetUint64(keyCurrentTerm, term+1), logs.SetUint64(keyLastVoteTerm, term+1)); err != nil {
			t.Fatal(err)
		}
		s.start(voter.id)

		id := []byte(serverID(candidate.id))
		req := &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id},
			Term:      term + 1, LastLogIndex: 1, LastLogTerm: 1, LeadershipTransfer: true,
		}

		var resp raft.RequestVoteResponse
		testkit.Until(t, "a response", func() bool {
			return candidate.node.raft().transport.RequestVote(serverID(voter.id), "", req, &resp) == nil
		})
		if resp.Granted || resp.Term != term+1 {
			t.Errorf("response in term %d to a candidate with an old log: granted=%v", resp.Term, resp.Granted)
		}
	})
}

// Raft's replication may build a message from the next leader's entries after this member has
// stepped down.
func TestTransport_sendsNothingForAnEndedTerm(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		transport := lead.node.raft().transport
		to := serverID(s.others(lead)[0].id)

		old := &raft.AppendEntriesRequest{Term: term - 1, PrevLogEntry: 1, PrevLogTerm: 1}
		pipeline, err := transport.AppendEntriesPipeline(to, "")
		if err != nil {
			t.Fatal(err)
		}
		defer pipeline.Close()

		_, pipelined := pipeline.AppendEntries(old, &raft.AppendEntriesResponse{})
		for name, err := range map[string]error{
			"append":   transport.AppendEntries(to, "", old, &raft.AppendEntriesResponse{}),
			"pipeline": pipelined,
			"snapshot": transport.InstallSnapshot(to, "", &raft.InstallSnapshotRequest{Term: term - 1}, &raft.InstallSnapshotResponse{}, nil),
		} {
			if !errors.Is(err, errSteppedDown) {
				t.Errorf("%s: %v, want errSteppedDown", name, err)
			}
		}
	})
}

// Raft may reject the candidate whose vote was stored with the term, and vote for another one.
func TestVoteStore_replacesAnExpectedVote(t *testing.T) {
	logs := openSim(t, newSimDisk(1))
	store := &voteStore{Log: logs, current: 1, beginTerm: func(uint64) []byte { return []byte(serverID(7)) }}
	if err := store.SetUint64(keyCurrentTerm, 2); err != nil {
		t.Fatal(err)
	}
	if term, _ := store.GetUint64(keyLastVoteTerm); term == 2 {
		t.Error("raft sees a vote that it has not cast")
	}

	if err := errors.Join(store.SetUint64(keyLastVoteTerm, 2), store.Set(keyLastVoteCand, []byte(serverID(8)))); err != nil {
		t.Fatal(err)
	}
	if id, term := votedFor(logs); id != hexID(8) || term != 2 {
		t.Errorf("the stored vote is for %s in term %d", id, term)
	}
	if term, _ := store.GetUint64(keyLastVoteTerm); term != 2 {
		t.Error("raft could vote twice")
	}
}
