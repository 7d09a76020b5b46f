package raftstore

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// campaignDivisor divides the election timeout. The result is how long a granted pre-vote binds a member.
const campaignDivisor = 4

// backoffResetTimeouts is after how many election timeouts a member forgets its failed elections.
const backoffResetTimeouts = 20

// errYielded: another member asks for votes at the same time. Raft gets this error when this member
// lets the other one go first. A peer gets it when this member refuses it a pre-vote.
var errYielded = errors.New("raftstore: another member is campaigning at the same time")

// campaign prevents split votes. Members whose timers end at nearly the same time would each vote
// for themselves, and all would wait for another timer, twice as long. There are four rules
// against that:
//
//   - A member that has promised its vote waits before it asks for votes itself.
//   - If two members ask each other for a pre-vote at the same time, the one with the lower id
//     continues.
//   - A member that asks for votes promises none.
//   - A member waits for a candidate that has announced itself, and is still writing its term to a slow disk.
//
// The rules only withhold pre-votes, as a lost message would, or delay an election.
// So elections stay as safe as before.
type campaign struct {
	self     uint64
	election time.Duration // the configured timeout

	mu            sync.Mutex
	promisedAt    time.Time // when this member last promised a vote
	preVoteSentAt time.Time // when it last asked for a pre-vote
	votingUntil   time.Time // until when its request for votes may be pending
	yielded       bool      // whether it has yielded to another member since its last pre-vote request

	competingTerm  uint64    // the newest term for which another member has announced that it stands
	competingUntil time.Time // how long to wait for that member's request

	startedAt time.Time // when this member last stood for election
	attempts  int       // how often it has stood since it last knew a leader
}

func (c *campaign) recent(at time.Time) bool { return time.Since(at) < c.election/campaignDivisor }

// recordReply records that this member promised its vote, if the reply says so.
func (c *campaign) recordReply(reply raft.RPCResponse) {
	if r, ok := reply.Response.(*raft.RequestPreVoteResponse); ok && r.Granted {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.promisedAt = time.Now()
	}
}

// awaitTurn is called before this member asks for a pre-vote. It waits while a pre-vote that this member has
// granted still binds it, and for a candidate that stands in the same term.
func (c *campaign) awaitTurn(term uint64, quit <-chan struct{}) error {
	c.mu.Lock()
	promiseRemaining := time.Until(c.promisedAt.Add(c.election / campaignDivisor))
	c.mu.Unlock()

	for remaining := max(promiseRemaining, c.competitorTimeLeft(term)); remaining > 0; remaining = c.competitorTimeLeft(term) {
		select {
		case <-time.After(remaining):
		case <-quit:
			return errTransportClosed
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.recent(c.preVoteSentAt) { // a new election; each one asks every peer
		c.yielded = false
	}
	c.preVoteSentAt = time.Now()
	return nil
}

// onPreVoteResponse is called when a peer has answered a request for a pre-vote. After a refusal this
// member lets others ask for votes, because it has to wait for its next timer anyway.
func (c *campaign) onPreVoteResponse(granted bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !granted {
		c.preVoteSentAt = time.Time{}
	}
	if c.yielded {
		return errYielded
	}
	return nil
}

// onVoteResponse is called when a peer has answered a request for a vote.
func (c *campaign) onVoteResponse(granted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !granted {
		c.votingUntil = time.Time{}
	}
}

// recordVoting is called when this member asks for votes, with the time that they may take.
func (c *campaign) recordVoting(limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.votingUntil = time.Now().Add(limit)
}

// admitPreVote returns an error if a peer's request for a pre-vote must not get to raft.
func (c *campaign) admitPreVote(peer uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case time.Now().Before(c.votingUntil):
		return errYielded
	case !c.recent(c.preVoteSentAt) || c.yielded:
		return nil
	case c.self < peer:
		return errYielded
	}
	c.yielded = true
	return nil
}

// recordCompetitor is called when another member announces that it stands for election.
func (c *campaign) recordCompetitor(term uint64, limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.competingTerm {
		c.competingTerm = term
		c.competingUntil = time.Now().Add(limit)
	}
}

// competitorTimeLeft returns how much longer this member should wait before it stands in a term.
func (c *campaign) competitorTimeLeft(term uint64) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.competingTerm {
		return 0
	}
	return max(time.Until(c.competingUntil), 0)
}

// recordStart is called when this member stands for election.
func (c *campaign) recordStart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startedAt = time.Now()
	c.attempts++
}

// recordLeader is called when this member knows a leader.
func (c *campaign) recordLeader() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempts = 0
	c.votingUntil = time.Time{}
}

// failures returns how often this member has recently stood for election without a leader as the result.
func (c *campaign) failures() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.startedAt) > backoffResetTimeouts*c.election {
		c.attempts = 0
	}
	return c.attempts
}
