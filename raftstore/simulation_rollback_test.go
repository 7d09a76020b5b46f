package raftstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// rollback is a cluster in which two members go back to older copies of their disks, and so lose a
// write that the third one has applied.
type rollback struct {
	*simulation
	t        *testing.T
	survivor uint64 // the third member
	copies   map[uint64]*simDisk
}

// newRollback copies the disks of the followers.
func newRollback(t *testing.T, s *simulation) *rollback {
	s.history.disableChecks()
	lead, _ := s.awaitCaughtUp(t)
	r := &rollback{simulation: s, t: t, survivor: lead.id, copies: map[uint64]*simDisk{}}
	for _, run := range s.others(lead) {
		r.copies[run.id] = run.disk.crash()
	}
	return r
}

// elect makes the keeper win further elections.
func (r *rollback) elect(times int) {
	for range times {
		run := r.findRun(r.survivor)
		term := run.node.Term()
		run.node.raft().transport.standForElection()
		eventually(r.t, "a new term", func() bool { return run.node.openTerm.Load() > term })
		r.awaitApplied(r.t, r.runs(), fmt.Sprintf("open %d by %d", run.node.Term(), r.survivor))
	}
}

// loseCommittedWrite commits a write, isolates the keeper, and rolls the others back. They then commit more writes.
func (r *rollback) loseCommittedWrite(more int) {
	keeper := r.findRun(r.survivor)
	propose(r.t, keeper.node, keeper.node.Term(), "lost")
	r.isolate(r.survivor)

	for id, disk := range r.copies {
		r.crash(r.findRun(id), false)
		r.replaceDisk(id, disk)
	}
	for id := range r.copies {
		r.start(id)
	}

	lead := r.awaitNewLeader(r.t, keeper, 0)
	for i := range more {
		propose(r.t, lead.node, lead.node.Term(), fmt.Sprint("other ", i))
		r.awaitApplied(r.t, r.others(keeper), fmt.Sprint("other ", i))
	}
}

func (s *simulation) replaceDisk(id uint64, disk *simDisk) {
	m := s.member(id)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disk = disk
}

// truncateOthers makes the other members remove the entries that the keeper needs.
func (r *rollback) truncateOthers() {
	for id := range r.copies {
		run := r.findRun(id)
		run.machine.commit()
		eventually(r.t, "a truncated log", func() bool { return run.node.logs.Begin() > 2*simTruncate })
	}
	for id := range r.copies { // the leader still holds an append that it built before the truncation
		r.crash(r.findRun(id), false)
	}
	for id := range r.copies {
		r.start(id)
	}
	r.awaitNewLeader(r.t, r.findRun(r.survivor), 0)
}

// restartSurvivor restarts the keeper after it has written its state file.
func (r *rollback) restartSurvivor() {
	r.findRun(r.survivor).machine.commit()
	r.crash(r.findRun(r.survivor), false)
	r.start(r.survivor)
}

// expectStop reconnects the keeper. It must stop with its data, also after a restart, and the others
// must continue.
func (r *rollback) expectStop() {
	t := r.t
	keeper := r.findRun(r.survivor)
	last := keeper.node.LastIndex()
	term := termAt(keeper.node.logs, last)

	r.net.heal()
	r.net.reset(0, 0)
	eventually(t, "the member to stop", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), simElection/10)
		defer cancel()
		if keeper.node.ReadIndex(ctx) == nil {
			t.Fatal("a diverged member confirmed a read")
		}
		return keeper.crashed.Load()
	})
	if err := keeper.node.guard.err(); !errors.Is(err, ErrDiverged) {
		t.Fatalf("the member stopped with %v", err)
	}

	disk := r.disks()[r.survivor-1]
	if _, end := disk.span(); end != last || !disk.hasEntry(last, term) {
		t.Errorf("the log ends at %d, want entry %d of term %d", end, last, term)
	}

	restarted := &simRun{sim: r.simulation, id: r.survivor, disk: disk}
	restarted.machine = newSimMachine(restarted, disk.state)
	if _, err := r.open(restarted, zerolog.Nop()); !errors.Is(err, ErrDiverged) {
		t.Errorf("restart: %v, want ErrDiverged", err)
	}
	if !restarted.machine.has("lost") || restarted.machine.has("other 0") {
		t.Error("the state after the restart is not the member's own")
	}
	if report, err := inspect("", openSim(t, disk)); err != nil || !strings.Contains(fmt.Sprint(report.Troubles), "diverged") {
		t.Errorf("report of the stopped member: %v, %v", report, err)
	}

	lead := r.awaitNewLeader(t, keeper, 0)
	propose(t, lead.node, lead.node.Term(), "after")
}

func TestNode_stopsInsteadOfDiscardingCommittedEntries(t *testing.T) {
	for _, tt := range []struct {
		name              string
		elections, writes int
		restart, snapshot bool
	}{
		{name: "leader with a short log"},
		{name: "leader with a long log", writes: 30},
		{name: "after a restart", writes: 30, restart: true},
		{name: "term used twice", elections: 1, writes: 30, restart: true},
		{name: "own term is newer", elections: 3, writes: 30, restart: true},
		{name: "snapshot", writes: 30, snapshot: true},
		{name: "snapshot of a term used twice", elections: 1, writes: 30, restart: true, snapshot: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runScenarioWith(t, schedule{seed: 1, members: 3, installs: true}, func(t *testing.T, s *simulation) {
				r := newRollback(t, s)
				r.elect(tt.elections)
				r.loseCommittedWrite(tt.writes)
				if tt.snapshot {
					r.truncateOthers()
				}
				if tt.restart {
					r.restartSurvivor()
				}

				r.expectStop()
			})
		})
	}
}

// A member that hears only heartbeats cannot know yet whether its log matches the leader's.
func TestNode_divergedFollowerConfirmsNoRead(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		r := newRollback(t, s)
		keeper := s.findRun(r.survivor)
		for i := range 10 {
			propose(t, keeper.node, keeper.node.Term(), fmt.Sprint("own ", i))
		}
		r.loseCommittedWrite(0)

		s.net.heal()
		s.net.mu.Lock()
		s.net.filter = func(from, to uint64, raw []byte) bool {
			m := appendIn(raw)
			betweenOthers := from != r.survivor && to != r.survivor
			return betweenOthers || m == nil || m.PrevLogEntry == 0
		}
		s.net.mu.Unlock()
		s.net.reset(r.survivor, 0)

		eventually(t, "a heartbeat", func() bool {
			return keeper.node.leadership().Leader != 0 && keeper.node.leadership().Leader != r.survivor
		})
		if err := keeper.node.ReadIndex(context.Background()); err == nil {
			t.Error("a diverged member confirmed a read")
		}
	})
}

// Raft itself asks to remove a committed entry only if the commit index rose after the append was
// checked.
func TestGuardedLog_keepsCommittedEntries(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		s.history.disableChecks()
		lead, _ := s.awaitCaughtUp(t)
		n := lead.node
		last := n.LastIndex()
		if err := (guardedLog{n.logs, n.guard}).DeleteRange(last, last); !errors.Is(err, ErrDiverged) || termAt(n.logs, last) == 0 {
			t.Errorf("removing a committed entry: %v", err)
		}
	})
}

// A single follower that is rolled back loses nothing for the cluster. The leader reports and
// repairs it.
func TestNode_leaderReportsFollowerThatLostEntries(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)

		reported := make(chan struct{}, 8)
		commits := &lead.node.raft().transport.commits
		commits.mu.Lock()
		commits.log = zerolog.New(writerFunc(func(p []byte) (int, error) {
			if strings.Contains(string(p), "lost entries") {
				reported <- struct{}{}
			}
			return len(p), nil
		}))
		commits.mu.Unlock()

		follower := s.others(lead)[0]
		oldDisk := follower.disk.crash()
		propose(t, lead.node, term, "y")
		eventually(t, "an acknowledgement", func() bool { return commits.acked(follower.id) == lead.node.LastIndex() })

		s.crash(follower, false)
		s.replaceDisk(follower.id, oldDisk)
		s.start(follower.id)

		s.awaitApplied(t, s.runs(), "y")
		time.Sleep(simElection)
		if len(reported) != 1 {
			t.Errorf("%d reports, want 1", len(reported))
		}
	})
}

// The history passes from member to member with snapshots, so that each can send it as a leader.
func TestNode_historySurvivesTruncationAndInstall(t *testing.T) {
	runScenarioWith(t, schedule{seed: 1, members: 3, installs: true}, func(t *testing.T, s *simulation) {
		c := &crashRun{t: t, s: s, crashPlan: crashPlan{crashRoles: crashRoles{1, 2, 3}}}
		c.prepare()
		c.s.isolate(c.lagging)
		c.moveLeader(c.current)
		c.install()
		time.Sleep(simElection) // the history is stored after the state is installed

		installed := s.findRun(c.lagging).node
		got, err := readHistory(installed.logs, installed.logs.Start())
		if err != nil || len(got) < 4 || got[0].First != 1 || got[len(got)-1].Last != installed.logs.Start() {
			t.Fatalf("history %v, %v", got, err)
		}
		for i := 1; i < len(got); i++ {
			if got[i].First != got[i-1].Last+1 || got[i].Began == 0 {
				t.Errorf("history %v is incomplete at term %d", got, got[i].Term)
			}
		}
	})
}
