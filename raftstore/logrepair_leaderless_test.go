package raftstore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// roles returns the leader and the followers. Their state files have the membership.
func (b *repairCluster) roles() (lead *repairMember, others []*repairMember) {
	for _, m := range b.members {
		m.machine.sync()
	}
	return b.leader()
}

// loseTail truncates the log of a stopped member before text. As after a kill, the segment list (log-meta) does
// not record where the log ends.
func (m *repairMember) loseTail(text string) {
	t := m.cluster.t
	t.Helper()
	logs, err := wal.Open(m.walDir(), wal.Options{})
	if err != nil {
		t.Fatal(err)
	}

	// Save log-meta as it is while the log is open, and put that version back after Close.
	path := filepath.Join(m.walDir(), "log-meta")
	err = logs.SetUint64([]byte("open"), 1)
	list, readErr := os.ReadFile(path)
	if err := errors.Join(err, readErr, logs.Close(), os.WriteFile(path, list, 0o600)); err != nil {
		t.Fatal(err)
	}

	segments, _ := filepath.Glob(filepath.Join(m.walDir(), "*.wal"))
	last := segments[len(segments)-1]
	content, err := os.ReadFile(last)
	if err := errors.Join(err, os.Truncate(last, int64(strings.Index(string(content), text)))); err != nil {
		t.Fatal(err)
	}
}

// The only copy of a committed entry is on the member that has lost its vote.
func TestLogRepair_lostTailAndLostVote(t *testing.T) {
	for _, leaderLosesTail := range []bool{false, true} {
		withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
			lostVote, others := b.roles()
			lostTail := others[0]
			behind := others[1]
			if leaderLosesTail {
				lostVote, lostTail = lostTail, lostVote
			}

			b.stop(behind)
			b.write("acknowledged")
			laterTerm := lostTail.node.Term() + 5
			b.stop(lostVote, lostTail)

			logs, err := wal.Open(lostTail.walDir(), wal.Options{})
			if err != nil || errors.Join(logs.SetUint64(keyCurrentTerm, laterTerm), logs.SetUint64(keyLastVoteTerm, laterTerm), logs.Close()) != nil {
				t.Fatal("cannot store the vote", err)
			}
			lostTail.loseTail("acknowledged")
			lostVote.damage(voteMarker)

			b.start(behind)
			b.enterRepair(lostTail)
			lostTail.assertRepairBlocked()
			b.enterRepair(lostVote)
			lostVote.assertRepairBlocked()

			lostTail.awaitRepair(repairlog.Log)
			b.start(lostTail)
			if voted, _ := lostTail.node.logs.GetUint64(keyLastVoteTerm); voted < laterTerm || lostTail.node.Term() < laterTerm {
				t.Fatalf("it has voted in term %d, and is now in %d with a vote in %d", laterTerm, lostTail.node.Term(), voted)
			}

			lostVote.awaitRepair(repairlog.Vote)
			b.start(lostVote)
			b.write("after")
			b.assertValues("acknowledged")
		})
	}
}

// A log that ends before the state may be an older copy. The member must not repeat a vote that it has forgotten.
func TestLogRepair_olderLogAndLostVote(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		lostVote, others := b.roles()
		older := others[0]
		candidate := others[1]
		forgottenTerm := lostVote.node.Term() + 5
		oldLogDir := t.TempDir()

		b.stop(candidate)
		if err := os.CopyFS(oldLogDir, os.DirFS(older.walDir())); err != nil {
			t.Fatal(err)
		}
		b.write("in the state")
		older.machine.sync()
		b.write("acknowledged")
		b.stop(lostVote, older)

		logs, err := wal.Open(candidate.walDir(), wal.Options{})
		if err != nil || errors.Join(logs.SetUint64(keyCurrentTerm, forgottenTerm), logs.Close()) != nil {
			t.Fatal("cannot store the term", err)
		}
		if err := errors.Join(os.RemoveAll(older.walDir()), os.CopyFS(older.walDir(), os.DirFS(oldLogDir))); err != nil {
			t.Fatal(err)
		}
		lostVote.damage(voteMarker)

		b.start(candidate)
		b.enterRepair(older, lostVote)
		older.awaitRepair(repairlog.Vote)
		b.start(older)
		if voted, _ := older.node.logs.GetUint64(keyLastVoteTerm); voted < forgottenTerm {
			t.Fatalf("it counts as having voted in term %d, and may have voted in %d", voted, forgottenTerm)
		}

		lostVote.awaitRepair(repairlog.Vote)
		b.start(lostVote)
		b.assertValues("acknowledged")
	})
}

// An entry that only two members had is gone, whether or not the second one has its vote.
func TestLogRepair_twoLostTails(t *testing.T) {
	for _, voteToo := range []bool{false, true} {
		withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
			second, others := b.roles()
			lostTail := others[0]
			behind := others[1]

			b.stop(behind)
			b.write("acknowledged")
			b.stop(second, lostTail)
			lostTail.loseTail("acknowledged")
			second.loseTail("acknowledged")
			if voteToo {
				second.damage(voteMarker)
			}

			b.start(behind)
			b.enterRepair(lostTail, second)
			lostTail.assertRepairBlocked()
			second.assertRepairBlocked()
		})
	}
}

// The second member does not notice that it has lost entries. The first one knows that they are committed.
func TestLogRepair_peersLackCommittedEntry(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		second, others := b.roles()
		lostTail := others[0]
		behind := others[1]
		oldLogDir := t.TempDir()

		b.stop(behind)
		if err := os.CopyFS(oldLogDir, os.DirFS(second.walDir())); err != nil {
			t.Fatal(err)
		}
		b.write("acknowledged", "records the commit", "the end")
		b.stop(second, lostTail)

		if err := errors.Join(os.RemoveAll(second.walDir()), os.CopyFS(second.walDir(), os.DirFS(oldLogDir))); err != nil {
			t.Fatal(err)
		}
		second.damage(voteMarker)
		lostTail.loseTail("the end")

		b.start(behind)
		b.enterRepair(lostTail, second)
		if _, err := lostTail.repair.Try(t.Context()); !errors.Is(err, errNeedsLeader) || !strings.Contains(err.Error(), "committed entry") {
			t.Fatal(err)
		}
	})
}

// A leader can commit an entry between two responses of the first round, so their last entries do not count.
func TestLogRepair_outdatedFirstRound(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		lostVote, others := b.roles()
		lostTail := others[0]
		behind := others[1]
		outdated, err := behind.node.handleLogStatus(t.Context(), lostTail.id, nil)
		if err != nil {
			t.Fatal(err)
		}

		b.stop(behind)
		b.write("acknowledged")
		b.stop(lostVote, lostTail)
		lostTail.loseTail("acknowledged")
		lostVote.damage(voteMarker)

		b.start(behind)
		b.enterRepair(lostTail, lostVote)
		lostVote.mesh.Handle(kindLogStatus, func(context.Context, uint64, []byte) ([]byte, error) {
			lostVote.repair.Serve()
			return outdated, nil
		})

		lostTail.awaitRepair(repairlog.Log)
		b.start(lostTail)
		b.assertValues("acknowledged")
	})
}

// While there is a leader, a member with an older log names the voter that it waits for, and not an election.
func TestLogRepair_olderLogBesideLeader(t *testing.T) {
	withRepairCluster(t, 5, func(t *testing.T, b *repairCluster) {
		_, others := b.roles()
		older := others[0]
		oldLogDir := t.TempDir()
		if err := os.CopyFS(oldLogDir, os.DirFS(older.walDir())); err != nil {
			t.Fatal(err)
		}

		b.write("in the state")
		older.machine.sync()
		b.stop(older, others[1])
		if err := errors.Join(os.RemoveAll(older.walDir()), os.CopyFS(older.walDir(), os.DirFS(oldLogDir))); err != nil {
			t.Fatal(err)
		}

		b.enterRepair(older)
		if _, err := older.repair.Try(t.Context()); err == nil || !strings.Contains(err.Error(), "waiting for "+hexID(others[1].id)) {
			t.Fatal(err)
		}
	})
}

// Three complete logs of five are enough, but the fifth member must respond: it might still lead.
func TestLogRepair_twoLostTailsOfFive(t *testing.T) {
	withRepairCluster(t, 5, func(t *testing.T, b *repairCluster) {
		second, others := b.roles()
		lostTail := others[0]
		lostVote := others[1]

		b.stop(others[2:]...)
		b.write("acknowledged")
		b.stop(second, lostTail, lostVote)
		lostTail.loseTail("acknowledged")
		second.loseTail("acknowledged")
		lostVote.damage(voteMarker)

		b.start(others[2:]...)
		b.enterRepair(lostTail, lostVote)
		lostTail.assertRepairBlocked()

		b.enterRepair(second)
		for _, m := range []*repairMember{lostTail, second} {
			m.awaitRepair(repairlog.Log)
			b.start(m)
		}
		lostVote.awaitRepair(repairlog.Vote)
		b.start(lostVote)
		b.assertValues("acknowledged")
	})
}

// After a change of the membership, the member does not know whose logs to count.
func TestLogRepair_lostTailAndMembershipChange(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		lostVote, others := b.roles()
		lostTail := others[0]
		behind := others[1]

		b.stop(behind)
		b.write("acknowledged")
		b.stop(lostTail)
		lostVote.node.raft().AddNonvoter(serverID(4), raft.ServerAddress(memURL(4)), 0, 0)
		eventually(t, "the change in the log", func() bool { return len(lostVote.node.configuration().Servers) == 4 })
		b.stop(lostVote)
		lostTail.loseTail("acknowledged")
		lostVote.damage(voteMarker)

		b.start(behind)
		b.enterRepair(lostTail, lostVote)
		if _, err := lostTail.repair.Try(t.Context()); !errors.Is(err, errNeedsLeader) || !strings.Contains(err.Error(), "membership has changed") {
			t.Fatal(err)
		}
	})
}

// Without its list, a member supplies only its newest segment. Another member has to supply the rest.
func TestLogRepair_lostListAndOlderSegments(t *testing.T) {
	for _, connects := range []bool{false, true} {
		withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
			lostVote, others := b.roles()
			lostTail := others[0]
			behind := others[1]

			if !connects {
				b.stop(behind)
			}
			b.write(strings.Repeat("fills a segment", 2000))
			b.write("in the next segment")
			b.stop(behind)
			b.write("acknowledged")
			b.stop(lostVote, lostTail)
			lostTail.loseTail("acknowledged")
			lostVote.damage(voteMarker)

			b.start(behind)
			b.enterRepair(lostTail, lostVote)
			if !connects {
				lostTail.assertRepairBlocked()
				return
			}

			lostTail.awaitRepair(repairlog.Log)
			b.start(lostTail)
			b.assertValues("acknowledged")
		})
	}
}

func TestNewestLog(t *testing.T) {
	members := raft.Configuration{Servers: []raft.Server{{ID: serverID(1)}, {ID: serverID(2)}, {ID: serverID(3)}, {ID: serverID(4), Suffrage: raft.Nonvoter}}}
	old := logStatus{Last: entryID{Index: 5, Term: 2}}
	longer := logStatus{Last: entryID{Index: 9, Term: 2}}
	later := logStatus{Last: entryID{Index: 4, Term: 3}}

	for name, c := range map[string]struct {
		all  map[uint64]logStatus
		want uint64
	}{
		"longer":          {map[uint64]logStatus{2: old, 3: longer, 4: {}}, 3},
		"later term":      {map[uint64]logStatus{2: later, 3: longer, 4: {}}, 2},
		"running":         {map[uint64]logStatus{2: {Last: old.Last, Repairing: true}, 3: old, 4: {}}, 3},
		"unknown end":     {map[uint64]logStatus{2: old, 3: {}, 4: old}, 0},
		"leader":          {map[uint64]logStatus{2: old, 3: {Last: old.Last, Leads: true}, 4: {}}, 0},
		"learner is down": {map[uint64]logStatus{2: old, 3: old}, 0},
		"learner leads":   {map[uint64]logStatus{2: old, 3: old, 4: {Leads: true}}, 0},
	} {
		if peer, _, err := newestLog(1, members, c.all); peer != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: member %d, %v", name, peer, err)
		}
	}

	// The other one of two voters need not know of its own removal.
	if _, _, err := newestLog(1, raft.Configuration{Servers: members.Servers[:2]}, map[uint64]logStatus{2: old}); err == nil {
		t.Error("one log of two is enough")
	}
	if !changesMembership(5, logStatus{SyncedMembership: 6}, nil) {
		t.Error("a membership in the peer's state file is ignored")
	}
}
