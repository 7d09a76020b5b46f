package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// pushRecorder is a commitPusher that records its pushes.
type pushRecorder struct {
	commitPusher
	full    bool // the follower's slot cannot be reached
	canWait bool // what the follower's responses say
	pushes  []string
}

func newPushLog() *pushRecorder {
	p := &pushRecorder{}
	p.commitPusher = commitPusher{followers: map[uint64]*followerProgress{}, send: func(peer uint64, a *raft.AppendEntriesRequest) bool {
		if p.full {
			return false
		}
		p.pushes = append(p.pushes, fmt.Sprintf("to %d: term %d, after %d of term %d, commit %d",
			peer, a.Term, a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex))
		return true
	}}
	return p
}

// ack makes peer acknowledge an append with the entries (prev, last], all of the leader's term, and
// with the commit index commit.
func (p *pushRecorder) ack(peer, term, prev, last, commit uint64) {
	args := appendOf(term, prev, last, commit)
	p.recordSent(peer, args)
	p.recordResponse(peer, args, &raft.AppendEntriesResponse{Term: term, Success: true}, p.canWait, nil)
}

func appendOf(term, prev, last, commit uint64) *raft.AppendEntriesRequest {
	args := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, PrevLogTerm: term, LeaderCommitIndex: commit}
	if prev == 0 {
		args.PrevLogTerm = 0
	}
	for i := prev + 1; i <= last; i++ {
		args.Entries = append(args.Entries, &raft.Log{Index: i, Term: term})
	}
	return args
}

func (p *pushRecorder) assertPushes(t *testing.T, pushes ...string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.pushes, pushes) {
		t.Errorf("pushed %q, want %q", p.pushes, pushes)
	}
	p.pushes = nil
}

func TestCommitPusher_pushesUpToAcked(t *testing.T) {
	p := newPushLog()
	p.push(3)
	p.assertPushes(t) // nobody has acknowledged anything
	p.ack(2, 5, 0, 10, 0)
	p.assertPushes(t, "to 2: term 5, after 10 of term 5, commit 3")
	p.push(8)
	p.assertPushes(t, "to 2: term 5, after 10 of term 5, commit 8")
	p.push(8)
	p.push(7)
	p.assertPushes(t) // nothing new
	p.push(12)
	p.assertPushes(t, "to 2: term 5, after 10 of term 5, commit 10")
	p.ack(2, 5, 10, 11, 8)
	p.assertPushes(t, "to 2: term 5, after 11 of term 5, commit 11")
	p.ack(2, 5, 11, 12, 12)
	p.assertPushes(t) // that append had the commit index itself
}

func TestCommitPusher_delaysWhatCanWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushLog()
		p.canWait = true
		pass := func() { time.Sleep(commitDelay); synctest.Wait() }
		p.ack(2, 5, 0, 10, 0)
		p.push(10)
		p.ack(2, 5, 10, 11, 10)
		pass()
		p.assertPushes(t) // the append has carried it
		p.push(11)
		p.assertPushes(t)
		pass()
		p.assertPushes(t, "to 2: term 5, after 11 of term 5, commit 11")

		p.ack(2, 5, 11, 12, 11)
		p.push(12)
		p.advanceTerm(6)
		pass()
		p.assertPushes(t) // no longer the leader
	})
}

func TestCommitPusher_pushesWhatIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushLog()
		p.ack(2, 5, 0, 10, 0)
		p.canWait = true
		p.ack(2, 5, 10, 11, 0)
		p.push(10)
		p.assertPushes(t, "to 2: term 5, after 11 of term 5, commit 10") // a later response does not cancel the wait
		p.push(11)
		p.assertPushes(t)
		p.markAwaited(2, 12)
		p.assertPushes(t, "to 2: term 5, after 11 of term 5, commit 11")
		p.push(12)
		p.ack(2, 5, 11, 12, 11)
		p.assertPushes(t, "to 2: term 5, after 12 of term 5, commit 12") // the read was ahead of the follower's log

		membership := appendOf(5, 12, 13, 12)
		membership.Entries[0].Type = raft.LogConfiguration
		p.recordResponse(2, membership, &raft.AppendEntriesResponse{Term: 5, Success: true}, true, nil)
		p.push(13)
		p.assertPushes(t, "to 2: term 5, after 13 of term 5, commit 13")
	})
}

func TestCommitPusher_heartbeatsAcknowledgeNothing(t *testing.T) {
	p := newPushLog()
	p.ack(2, 5, 0, 0, 0)
	p.push(4)
	p.assertPushes(t)
	p.ack(2, 5, 4, 4, 0) // an append without entries vouches for the one before
	p.assertPushes(t, "to 2: term 5, after 4 of term 5, commit 4")
}

func TestCommitPusher_failedAppendDeliversNoCommit(t *testing.T) {
	p := newPushLog()
	p.ack(2, 5, 0, 10, 0)
	p.recordSent(2, appendOf(5, 10, 11, 10))
	p.push(10)
	p.assertPushes(t) // the append in progress has the commit index
	p.recordResponse(2, appendOf(5, 10, 11, 10), &raft.AppendEntriesResponse{}, false, errors.New("lost"))
	p.push(11)
	p.assertPushes(t, "to 2: term 5, after 10 of term 5, commit 10")
}

func TestCommitPusher_unsentIsPushedAgain(t *testing.T) {
	p := newPushLog()
	p.full = true
	p.ack(2, 5, 0, 10, 0)
	p.push(4)
	p.full = false
	p.push(5)
	p.assertPushes(t, "to 2: term 5, after 10 of term 5, commit 5")
}

func TestCommitPusher_newTermForgets(t *testing.T) {
	p := newPushLog()
	p.ack(2, 5, 0, 10, 0)
	p.ack(2, 7, 3, 4, 0) // leader again; the follower's 5..10 may be gone
	p.push(9)
	p.assertPushes(t, "to 2: term 7, after 4 of term 7, commit 4")
	p.ack(2, 5, 10, 20, 0) // a late response from term 5
	p.assertPushes(t)
}

// The former followers of a deposed leader may have other entries below an index that a later
// leader has committed.
func TestCommitPusher_followerPushesNothing(t *testing.T) {
	p := newPushLog()
	p.ack(2, 5, 0, 10, 0)
	p.advanceTerm(6)
	p.push(8)
	p.assertPushes(t)
	p.ack(2, 5, 10, 11, 0) // a late response
	p.push(9)
	p.assertPushes(t)
	p.ack(2, 6, 0, 11, 0)
	p.assertPushes(t, "to 2: term 6, after 11 of term 6, commit 9")
}

func TestBoundAppend_bytesAndCommit(t *testing.T) {
	args := appendOf(5, 10, 14, 100)
	for _, e := range args.Entries {
		e.Data = make([]byte, maxAppendBytes/2)
	}
	(&Transport{local: allDurable{}}).boundAppend(args)
	if cap(args.Entries) != 1 || args.LeaderCommitIndex != 11 {
		t.Errorf("%d entries, commit %d", len(args.Entries), args.LeaderCommitIndex)
	}

	args = appendOf(5, 10, 14, 12)
	(&Transport{local: allDurable{}}).boundAppend(args)
	if len(args.Entries) != 4 || args.LeaderCommitIndex != 12 {
		t.Errorf("%d entries, commit %d", len(args.Entries), args.LeaderCommitIndex)
	}

	args = appendOf(5, 10, 11, 0)
	args.Entries[0].Data = make([]byte, 2*maxAppendBytes)
	(&Transport{local: allDurable{}}).boundAppend(args)
	if len(args.Entries) != 1 {
		t.Error("an entry larger than the bound is never sent")
	}
}
