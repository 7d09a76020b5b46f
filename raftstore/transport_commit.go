package raftstore

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/logging"
)

// commitDelay is how long a commit that nobody waits for may wait for the next append.
const commitDelay = 10 * time.Millisecond

// commitPusher sends the commit index to followers. A push is an append without entries and without
// an answer. It is sent at once, unless the follower has said that it can wait. Then the next append
// usually carries the index, which saves a message and the follower's wake-up for each write.
//
// The library's follower commits up to min(LeaderCommitIndex, its last index), without a check
// that its log agrees with the leader's up to there. But it checks PrevLogEntry. So a push has
// as PrevLogEntry the last entry that the follower has acknowledged in this leader's term, and
// never a commit index beyond it.
//
// One danger remains: a push for term T must not have an index that was committed in a later
// term, because the logs may differ below it. A member learns such an index in two ways only:
//   - From a message of a later leader. It comes through this transport, which removes all
//     acknowledgements of earlier terms before raft gets the message (follow).
//   - By leading in the later term itself. Then its log still has all that the follower has
//     acknowledged.
type commitPusher struct {
	// send queues a push to a follower. It replaces one that is not sent yet. It must not
	// block.
	send func(peer uint64, args *raft.AppendEntriesRequest) bool

	log zerolog.Logger

	mu        sync.Mutex
	minTerm   uint64 // answers to appends of earlier terms are ignored
	commit    uint64
	followers map[uint64]*followerProgress
	delayed   *time.Timer // runs pushDelayed; nil if no push is delayed
}

// followerProgress is the log that one follower has acknowledged to the leader of one term.
type followerProgress struct {
	header          raft.RPCHeader
	term            uint64 // of the leader
	index           uint64 // last entry acknowledged
	indexTerm       uint64
	at              time.Time // of the last acknowledgement; an idle follower repeats it at each CommitTimeout
	stored          uint64    // last entry that it reported to be on stable storage
	sentCommit      uint64    // newest commit index sent to it, by append or push
	deliveredCommit uint64    // the same, without appends that may still be on their way
	awaited         uint64    // commits up to this index are pushed at once
}

// push sends a new commit index to all followers.
func (c *commitPusher) push(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index <= c.commit {
		return
	}
	c.commit = index
	for id, f := range c.followers {
		c.pushTo(id, f)
	}
}

// markAwaited records that a follower waits for the commit of index, as it does in a linearizable read.
func (c *commitPusher) markAwaited(id, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[id]; f != nil {
		f.awaited = max(f.awaited, index)
		if f.deliveredCommit < index { // a read must not wait behind large entries
			f.sentCommit = f.deliveredCommit
		}
		c.pushTo(id, f)
	}
}

// pushTo pushes to a follower now if it waits for a commit, and otherwise within commitDelay.
func (c *commitPusher) pushTo(id uint64, f *followerProgress) {
	if f.sentCommit < f.awaited {
		c.pushNow(id, f)
	} else if f.sentCommit < min(c.commit, f.index) && c.delayed == nil {
		c.delayed = time.AfterFunc(commitDelay, c.pushDelayed)
	}
}

// pushDelayed sends the commits that no append has carried meanwhile.
func (c *commitPusher) pushDelayed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delayed == nil {
		return
	}
	c.delayed.Stop()
	c.delayed = nil
	for id, f := range c.followers {
		c.pushNow(id, f)
	}
}

// pushNow sends a follower the commit index, as far as it has acknowledged the log, unless it
// knows that already.
func (c *commitPusher) pushNow(id uint64, f *followerProgress) {
	commit := min(c.commit, f.index)
	if commit <= f.sentCommit {
		return
	}
	if c.send(id, &raft.AppendEntriesRequest{
		RPCHeader: f.header, Term: f.term,
		PrevLogEntry: f.index, PrevLogTerm: f.indexTerm, LeaderCommitIndex: commit,
	}) {
		f.sentCommit = commit
		f.deliveredCommit = commit
	}
}

// recordSent records the commit index in an append that is about to be sent.
func (c *commitPusher) recordSent(id uint64, args *raft.AppendEntriesRequest) {
	last, _ := lastOf(args)
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[id]; f != nil && f.term == args.Term {
		f.sentCommit = max(f.sentCommit, min(args.LeaderCommitIndex, last))
	}
}

// recordResponse records up to which entry a follower's answer to an append acknowledges the log.
// canWait is the answer's commit_can_wait.
func (c *commitPusher) recordResponse(id uint64, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, canWait bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	f := c.followers[id]
	if err != nil || !resp.Success {
		if f != nil && f.term == args.Term {
			f.sentCommit = 0 // the commit index in it may never have arrived
			f.deliveredCommit = 0
			if err == nil && resp.LastLog < f.stored {
				c.log.Error().Func(logging.Member("peer", id)).Uint64("acknowledged-index", f.stored).Uint64("last-index", resp.LastLog).
					Msg("a follower has lost entries that it had acknowledged; sending them again. " +
						"Its disk was rolled back or ignores fsync, which can lose acknowledged writes")
				delete(c.followers, id)
			}
		}
		return
	}

	last, lastTerm := lastOf(args)
	if args.Term < c.minTerm || last == 0 {
		return
	}
	if f == nil || f.term < args.Term {
		f = &followerProgress{header: args.RPCHeader, term: args.Term}
		c.followers[id] = f
	}
	if f.term > args.Term || last < f.index {
		return
	}

	f.index, f.indexTerm = last, lastTerm
	f.at = time.Now()
	f.deliveredCommit = max(f.deliveredCommit, min(args.LeaderCommitIndex, last))
	if len(args.Entries) > 0 {
		f.stored = last
	}

	// A new term and a new membership matter to a follower even if it has no clients.
	if !canWait || slices.ContainsFunc(args.Entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		f.awaited = max(f.awaited, last)
	}
	c.pushTo(id, f)
}

// acked returns the index of the newest entry that a follower has acknowledged, 0 if none is known.
func (c *commitPusher) acked(id uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[id]; f != nil {
		return f.index
	}
	return 0
}

// ackedAt returns when a follower last acknowledged the log, or zero.
func (c *commitPusher) ackedAt(id uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[id]; f != nil {
		return f.at
	}
	return time.Time{}
}

// matches reports whether a follower has acknowledged the log up to where an append begins.
func (c *commitPusher) matches(id uint64, args *raft.AppendEntriesRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.followers[id]
	return f != nil && f.term == args.Term && f.index >= args.PrevLogEntry
}

// advanceTerm removes all acknowledgements of earlier terms. It is called before raft gets a message
// from the leader of a term, because that message may remove acknowledged entries from this
// member's log.
func (c *commitPusher) advanceTerm(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term <= c.minTerm {
		return
	}
	c.minTerm = term
	for id, f := range c.followers {
		if f.term < term {
			delete(c.followers, id)
		}
	}
}

// lastOf returns the last entry up to which a follower's log equals the leader's if the follower
// accepts args. For a heartbeat it returns 0.
func lastOf(args *raft.AppendEntriesRequest) (index, term uint64) {
	if n := len(args.Entries); n > 0 {
		return args.Entries[n-1].Index, args.Entries[n-1].Term
	}
	return args.PrevLogEntry, args.PrevLogTerm
}
