package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

const voteMarker = "CurrentTerm" // a text in the file with the vote, even if the member has never voted

func TestLogRepair_singleMember(t *testing.T) {
	for damaged, kind := range map[string]repairlog.Kind{"covered": repairlog.Log, voteMarker: repairlog.Vote, "beyond": ""} {
		withRepairCluster(t, 1, func(t *testing.T, b *repairCluster) {
			m := b.members[0]
			b.write("covered")
			m.machine.sync()
			b.write("beyond", "last")
			term := m.node.Term()

			b.stop(m)
			m.damage(damaged)
			b.enterRepair(m)
			if kind == "" {
				if _, err := m.repair.Try(t.Context()); !errors.Is(err, ErrLogLost) {
					t.Fatalf("an acknowledged entry is lost, and the repair returns %v", err)
				}
				return
			}
			if done := m.awaitRepair(kind); done.Aside == "" {
				t.Errorf("%s: nothing was set aside", damaged)
			}

			b.start(m)
			b.write("after")
			if got := m.machine.all(); !slices.Equal(got, []string{"first", "covered", "beyond", "last", "after"}) || m.node.Term() <= term {
				t.Errorf("%s: %v in term %d", damaged, got, m.node.Term())
			}
		})
	}
}

// A founder's identity names no other member. With an unreadable state file and a truncated log it cannot
// know that it is still alone, so it must not choose its own term.
func TestLogRepair_unknownMembership(t *testing.T) {
	withRepairCluster(t, 1, func(t *testing.T, b *repairCluster) {
		m := b.members[0]
		b.write(strings.Repeat("fills a segment", 2000), "next", "last")
		m.machine.sync()
		if err := m.node.logs.DeleteRange(1, m.machine.Applied()-1); err != nil {
			t.Fatal(err)
		}

		b.stop(m)
		m.damage(voteMarker)
		b.enterRepair(m)
		m.repair.Synced = nil
		m.assertRepairBlocked()
	})
}

// No member has an intact log, and there is no leader.
func TestLogRepair_differentPlaces(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		values := []string{"one", "two", "three", "four", "five", "six"}
		b.write(values...)
		b.stop(b.members...)
		for i, m := range b.members {
			m.damage(values[i])
			m.damage(values[i+1])
		}
		b.members[2].damage("six")

		b.enterRepair(b.members...)
		for _, m := range b.members { // the third one has lost its last entry, so it needs a running peer
			m.awaitRepair(repairlog.Log)
			b.start(m)
		}
		b.write("after")
		b.assertValues(values...)
	})
}

// The damaged member and the old leader are the only ones with a committed entry. If the damaged one
// voted, or copied the third member's log, the entry would be lost.
func TestLogRepair_onlyOtherCopyIsDown(t *testing.T) {
	for name, truncated := range map[string]bool{"last entry": false, "unknown end": true} {
		t.Run(name, func(t *testing.T) {
			withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
				lead, others := b.leader()
				m := others[0]
				behind := others[1]

				b.stop(behind)
				list, err := os.ReadFile(filepath.Join(m.walDir(), "log-meta"))
				b.write("acknowledged")
				b.stop(lead, m)
				m.damage("acknowledged")
				if truncated { // and killed
					segments, _ := filepath.Glob(filepath.Join(m.walDir(), "*.wal"))
					err = errors.Join(err, os.WriteFile(filepath.Join(m.walDir(), "log-meta"), list, 0o600), os.Truncate(segments[0], 200))
				}
				if err != nil {
					t.Fatal(err)
				}

				b.start(behind)
				b.enterRepair(m)
				m.assertRepairBlocked()
				if b.currentLeader() != nil {
					t.Fatal("a member without the entry leads")
				}

				b.start(lead)
				m.awaitRepair(repairlog.Log)
				b.stop(lead)
				b.start(m)
				b.write("after")
				b.assertValues("acknowledged")
			})
		})
	}
}

// Another leader's entry at the same index does not replace a damaged one in the middle of the log.
func TestLogRepair_abandonedEntries(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		old, others := b.leader()
		b.stop(others...)
		for _, v := range []string{"abandoned", "too"} {
			old.node.raft().Apply([]byte(v), 0)
			time.Sleep(time.Millisecond)
		}
		b.stop(old)
		old.damage("abandoned")

		b.start(others...)
		b.write("committed")
		b.enterRepair(old)
		if done := old.awaitRepair(repairlog.Log); !strings.HasPrefix(done.Source, "member ") {
			t.Fatalf("the log is mixed from two: %+v", done)
		}

		b.start(old)
		b.write("after")
		if got := old.machine.all(); !slices.Equal(got, []string{"first", "committed", "after"}) {
			t.Fatal(got)
		}
	})
}

// A member that has lost its vote waits for the one voter that is down, although there is a leader: that
// voter is a candidate that has its vote. It does not wait for a voter that has lost its vote too.
func TestLogRepair_lostVote(t *testing.T) {
	withRepairCluster(t, 5, func(t *testing.T, b *repairCluster) {
		lead, others := b.leader()
		m := others[0]
		second := others[1]
		candidate := others[2]

		b.stop(m, candidate)
		// Simulate a vote in a term that the rest of the cluster has not seen.
		forgottenTerm := lead.node.Term() + 5
		for _, voter := range []*repairMember{m, candidate} {
			logs, err := wal.Open(voter.walDir(), wal.Options{})
			if err != nil || errors.Join(logs.SetUint64(keyCurrentTerm, forgottenTerm), logs.SetUint64(keyLastVoteTerm, forgottenTerm), logs.Close()) != nil {
				t.Fatal("cannot store the vote", err)
			}
		}

		m.damage(voteMarker)
		b.enterRepair(m)
		b.write("meanwhile")
		m.assertRepairBlocked()

		b.start(candidate)
		b.stop(second)
		second.damage("CurrentTerm")
		b.enterRepair(second)
		m.awaitRepair(repairlog.Vote)
		b.start(m)
		if term, _ := m.node.logs.GetUint64(keyLastVoteTerm); term < forgottenTerm || term != m.node.Term() {
			t.Fatalf("in term %d it counts as having voted in %d, and has voted in %d", m.node.Term(), term, forgottenTerm)
		}

		second.awaitRepair(repairlog.Vote)
		b.start(second)
		b.write("after")
		b.assertValues("meanwhile")
	})
}

// The voters are those of today: not a member that was removed while the damaged one was down, but one
// that was added.
func TestLogRepair_lostVoteAndMembershipChanges(t *testing.T) {
	withRepairCluster(t, 5, func(t *testing.T, b *repairCluster) {
		lead, others := b.leader()
		m := others[0]
		removed := others[1]
		b.stop(m)
		m.damage("CurrentTerm")

		added := &repairMember{cluster: b, id: 6, dir: t.TempDir(), fatal: make(chan error, 4)}
		b.members = append(b.members, added)
		b.start(added)
		change := func(c Change) {
			index, _ := lead.node.Membership()
			if _, err := lead.node.Change(t.Context(), index, c); err != nil {
				t.Fatal(err)
			}
		}

		change(Change{Op: OpAddLearner, ID: 6, PeerURLs: []string{memURL(6)}})
		change(Change{Op: OpPromote, ID: 6})
		change(Change{Op: OpRemove, ID: removed.id})
		b.stop(removed)
		b.write("changed")

		b.net.isolate(m.id, added.id)
		b.enterRepair(m)
		m.assertRepairBlocked()

		b.net.heal()
		m.awaitRepair(repairlog.Vote)
		b.start(m)
		b.assertValues("changed")
	})
}

// A log that is older than the state, or has an older term than its entries, may have an older vote too.
func TestLogRepair_outdatedFiles(t *testing.T) {
	for name, damage := range map[string]func(m *repairMember) error{
		"log": func(m *repairMember) error { return os.RemoveAll(m.walDir()) },
		"term": func(m *repairMember) error {
			logs, err := wal.Open(m.walDir(), wal.Options{})
			if err != nil {
				return err
			}
			return errors.Join(logs.SetUint64(keyCurrentTerm, 1), logs.Close())
		},
	} {
		withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
			_, others := b.leader()
			m := others[0]
			m.machine.sync()
			b.write("beyond")

			b.stop(m)
			if err := damage(m); err != nil {
				t.Fatal(name, err)
			}

			b.enterRepair(m)
			m.awaitRepair(repairlog.Vote)
			b.start(m)
			b.assertValues("first", "beyond")
		})
	}
}

// If the peers have truncated the lost entries, the member needs a newer state before it runs.
func TestLogRepair_peersHaveTruncated(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		lead, others := b.leader()
		m := others[0]
		b.write("lost", "intact")
		b.stop(m)
		m.damage("lost")

		b.write("later")
		for _, peer := range []*repairMember{lead, others[1]} {
			peer.machine.sync()
			if err := peer.node.logs.DeleteRange(1, peer.machine.Applied()-1); err != nil {
				t.Fatal(err)
			}
		}

		b.enterRepair(m)
		m.awaitRepair(repairlog.Log)
		if err := m.open(); !errors.Is(err, ErrLogAheadOfState) {
			t.Fatal(err)
		}
	})
}

func TestCheckTermBound(t *testing.T) {
	leader := logStatus{Term: 7, Membership: 4}
	for id := range uint64(5) {
		leader.Settled.Servers = append(leader.Settled.Servers, raft.Server{ID: serverID(id + 1)})
	}
	leader.Settled.Servers = append(leader.Settled.Servers, raft.Server{ID: serverID(6), Suffrage: raft.Nonvoter})
	lost := logStatus{VoteLost: true}

	for name, c := range map[string]struct {
		fourth, fifth logStatus
		want          bool
	}{
		"all":               {leader, logStatus{Term: 3, Membership: 4}, true},
		"later term":        {leader, logStatus{Term: 8, Membership: 4}, false},
		"older membership":  {leader, logStatus{Term: 7, Membership: 1}, false},
		"one more lost":     {leader, lost, true},
		"majority has lost": {lost, lost, false},
	} {
		if err := checkTermBound(1, leader, map[uint64]logStatus{2: leader, 3: leader, 4: c.fourth, 5: c.fifth}); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A running member that cannot read an entry reports damage, and neither applies the entry nor panics.
func TestNode_unreadableEntry(t *testing.T) {
	withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
		b.write("unreadable")
		b.stop(b.members...)
		m := b.members[0]
		b.start(m) // it does not know yet that its last entry is committed, and has not cached it

		m.damage("unreadable")
		if _, err := m.node.ScrubLog(func(int) error { return nil }, false); !errors.Is(err, wal.ErrCorrupt) {
			t.Fatalf("the scrub returned %v", err)
		}

		b.start(b.members[1:]...)
		if err := <-m.fatal; !errors.Is(err, wal.ErrCorrupt) || len(m.machine.all()) != 1 {
			t.Fatalf("applied %q: %v", m.machine.all(), err)
		}

		b.enterRepair(m)
		m.awaitRepair(repairlog.Log)
		b.start(m)
		b.assertValues("unreadable")
	})
}

// The same for an entry that raft reads only to apply it, and for one that it reads when it starts.
func TestNode_unreadableEntryInRaft(t *testing.T) {
	for _, restart := range []bool{false, true} {
		withRepairCluster(t, 3, func(t *testing.T, b *repairCluster) {
			b.write("unreadable", "two", "three")
			_, others := b.leader()
			m := others[0]
			b.stop(m)
			b.net.isolate(m.id, 1, 2, 3)
			b.start(m)

			m.damage("unreadable")
			if restart {
				if err := m.node.restart("a test", nil); !errors.Is(err, wal.ErrCorrupt) {
					t.Fatal(err)
				}
			}

			b.net.heal()
			if err := <-m.fatal; !errors.Is(err, wal.ErrCorrupt) {
				t.Fatal(err)
			}
		})
	}
}
