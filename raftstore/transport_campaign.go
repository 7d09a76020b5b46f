package raftstore

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// campaignShare divides the election timeout. The result is how long a granted pre-vote binds a member, and
// how long an election is assumed to take.
const campaignShare = 4

// errYielded: another member asks for votes at the same time. Raft gets this error when this member
// lets the other one go first. A peer gets it when this member refuses it a pre-vote.
var errYielded = errors.New("raftstore: another member is campaigning at the same time")

// campaign prevents split votes. Members whose timers end at nearly the same time would each vote
// for themselves, and all would wait for another timer, twice as long. There are three rules
// against that:
//
//   - A member that has promised its vote waits before it asks for votes itself.
//   - If two members ask each other for a pre-vote at the same time, the one with the lower id
//     continues.
//   - A member that asks for votes promises none.
//
// The rules only withhold pre-votes, as a lost message would. So elections stay as safe as before.
type campaign struct {
	self   uint64
	window time.Duration

	mu       sync.Mutex
	promised time.Time // when this member last promised a vote
	asked    time.Time // when it last asked for a pre-vote
	voting   time.Time // when it last asked for a vote
	yielded  bool      // whether it has yielded to another member since asked
}

func (c *campaign) recent(at time.Time) bool { return time.Since(at) < c.window }

// recordReply records that this member promised its vote, if the reply says so.
func (c *campaign) recordReply(reply raft.RPCResponse) {
	if r, ok := reply.Response.(*raft.RequestPreVoteResponse); ok && r.Granted {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.promised = time.Now()
	}
}

// awaitTurn is called before this member asks for a pre-vote. It waits while a pre-vote that this member has
// granted still binds it.
func (c *campaign) awaitTurn(quit <-chan struct{}) error {
	c.mu.Lock()
	wait := time.NewTimer(time.Until(c.promised.Add(c.window)))
	c.mu.Unlock()
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-quit:
		return errTransportClosed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.recent(c.asked) { // a new election; each one asks every peer
		c.yielded = false
	}
	c.asked = time.Now()
	return nil
}

// answered is called when a peer has answered a request for a pre-vote. After a refusal this
// member lets others ask for votes, because it has to wait for its next timer anyway.
func (c *campaign) answered(granted bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !granted {
		c.asked = time.Time{}
	}
	if c.yielded {
		return errYielded
	}
	return nil
}

// voted is called when a peer has answered a request for a vote.
func (c *campaign) voted(granted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !granted {
		c.voting = time.Time{}
	}
}

// recordVoting is called when this member asks for votes.
func (c *campaign) recordVoting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.voting = time.Now()
}

// mayPromise returns an error if a peer's request for a pre-vote must not get to raft.
func (c *campaign) mayPromise(peer uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.recent(c.voting):
		return errYielded
	case !c.recent(c.asked) || c.yielded:
		return nil
	case c.self < peer:
		return errYielded
	}
	c.yielded = true
	return nil
}
