package raftstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var (
	errNoLeader  = errors.New("raftstore: no leader is known")
	errUnapplied = errors.New("raftstore: this member has not applied everything yet")
	errUnmatched = errors.New("raftstore: this member's log does not match the leader's yet")
	errDeposed   = errors.New("raftstore: the term was not confirmed by a majority")
)

// readRetryInterval is the pause before the next attempt to confirm a read, unless leadership changes
// first.
const readRetryInterval = 20 * time.Millisecond

// After a round of at least gatherMinReads reads, more are likely to follow. The next round then waits up to
// gatherFirst for its first read.
const gatherMinReads, gatherFirst = 4, 20 * time.Millisecond

// ReadIndex waits until this member's Machine has applied everything that any member
// acknowledged before the call (section 6.4 of the raft thesis). Without a leader it waits until
// ctx ends, but at most RequestTimeout, or twice that for a read that waits for an earlier
// round.
func (n *Node) ReadIndex(ctx context.Context) error {
	if n.guard.err() != nil {
		return errStopped
	}
	r := n.reads.join()
	if r == nil {
		return n.reads.confirmSingle(ctx)
	}
	if _, ok := wait.Receive(ctx, r.done, &n.reads.timer); !ok { // also closed soon after the node has stopped
		return ctx.Err()
	}
	return r.err
}

// readRounds shares confirmations among concurrent reads. A read that arrives during a round waits for the
// next one, because a round confirms only reads that began before it.
type readRounds struct {
	node    *Node
	running sync.WaitGroup
	timer   wait.SharedTimer

	mu      sync.Mutex
	next    *readRound    // not started; new reads join it
	enough  chan struct{} // closed when wanted reads have joined next; nil: gather does not wait
	wanted  int
	active  bool
	stopped bool                       // no round starts any more
	waits   map[uint64][]chan struct{} // waits for the Machine, by index

	sizes wait.Rounds // of the goroutine that runs rounds
}

var closedChan = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

type readRound struct {
	done  chan struct{}
	err   error
	reads int // that have joined
}

func newReadRounds(n *Node) *readRounds {
	return &readRounds{node: n, waits: make(map[uint64][]chan struct{})}
}

// join adds a read to the next round and returns that. If no round is in progress, it returns nil,
// and the caller confirms its read itself.
func (r *readRounds) join() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return &readRound{done: closedChan, err: errStopped}
	}
	if !r.active {
		r.active = true
		r.running.Add(1)
		return nil
	}

	if r.next == nil {
		r.next = &readRound{done: make(chan struct{})}
	}
	r.next.reads++
	if r.enough != nil && r.next.reads >= r.wanted {
		close(r.enough)
		r.enough = nil
	}
	return r.next
}

// gather briefly waits for reads to join the next round. reads and took are the size and duration of the
// previous round. The wait is measured from the first read that joins.
func (r *readRounds) gather(reads int, took time.Duration) {
	var firstReadWait time.Duration
	if reads >= gatherMinReads {
		firstReadWait = gatherFirst
	}
	target := r.sizes.Begin(reads)
	if r.awaitJoined(1, firstReadWait) {
		r.awaitJoined(target, wait.RoundLimit(reads, took))
	}
}

// awaitJoined waits until a number of reads have joined the next round, but no longer than
// limit. It reports whether they have.
func (r *readRounds) awaitJoined(reads int, limit time.Duration) bool {
	r.mu.Lock()
	if r.next != nil && r.next.reads >= reads {
		r.mu.Unlock()
		return true
	}
	if limit == 0 {
		r.mu.Unlock()
		return false
	}

	enough := make(chan struct{})
	r.enough = enough
	r.wanted = reads
	r.mu.Unlock()

	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case <-enough:
		return true
	case <-timeout.C:
	case <-r.node.ctx.Done():
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.enough = nil
	return false
}

// confirmSingle confirms a single read on the caller's goroutine, when no round was in progress.
// With few readers this saves waking another goroutine.
func (r *readRounds) confirmSingle(ctx context.Context) error {
	err := r.confirmFastPath(ctx)
	if err != nil {
		roundCtx, cancel := context.WithTimeout(ctx, r.node.cfg.RequestTimeout)
		err = r.confirmRound(roundCtx)
		cancel()
	}

	if round := r.startNext(); round != nil {
		go r.run(round)
	} else {
		r.running.Done()
	}
	if r.node.ctx.Err() != nil {
		return errStopped
	}
	return err
}

// confirmFastPath confirms a read if this member leads and has applied everything. That takes little more than
// an election timeout at most, so it needs no timer for the request.
func (r *readRounds) confirmFastPath(ctx context.Context) error {
	lead, _ := r.node.Leadership()
	if lead.Leader != r.node.cfg.Self {
		return errNoLeader
	}
	index, err := r.node.confirmLeadership(ctx, lead.Term, 0)
	if err == nil && r.node.cfg.Machine.Applied() < index {
		err = errUnapplied
	}
	return err
}

// startNext makes the round that reads have joined the active one, and returns it. It returns
// nil if no read has joined.
func (r *readRounds) startNext() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	round := r.next
	r.next = nil
	r.active = round != nil
	return round
}

// run confirms one round after the other until no read waits.
func (r *readRounds) run(round *readRound) {
	defer r.running.Done()
	for ; round != nil; round = r.startNext() {
		ctx, cancel := context.WithTimeout(r.node.ctx, r.node.cfg.RequestTimeout)
		began := time.Now()
		round.err = r.confirmRound(ctx)
		if r.node.ctx.Err() != nil {
			round.err = errStopped
		}
		cancel()
		close(round.done)
		r.gather(round.reads, time.Since(began))
	}
}

// confirmRound gets a confirmed read index, and waits until the Machine has applied it. It
// tries again until ctx ends.
func (r *readRounds) confirmRound(ctx context.Context) error {
	for {
		lead, changed := r.node.Leadership()
		ownCommit := r.node.guard.index()
		term := r.node.Term()
		index, err := r.confirmedIndex(ctx, lead, term)
		if err == nil {
			if err := r.awaitApplied(ctx, index); err != nil {
				return err
			}
			// A leader's commit index is never behind this member's, and is at an entry of its term.
			// Otherwise the logs have diverged, and the leader's next append stops this member.
			if index >= ownCommit && r.node.guard.newest().Term >= term {
				return nil
			}
			err = errUnmatched
		}

		select {
		case <-changed:
		case <-time.After(readRetryInterval):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-r.node.ctx.Done():
			return errStopped
		}
	}
}

// confirmedIndex returns an index that covers everything acknowledged before the call. If this
// member does not lead, it asks the leader, who must be in its term.
func (r *readRounds) confirmedIndex(ctx context.Context, lead Leadership, term uint64) (uint64, error) {
	switch lead.Leader {
	case 0:
		return 0, errNoLeader
	case r.node.cfg.Self:
		return r.node.confirmLeadership(ctx, lead.Term, 0)
	}

	ctx, cancel := context.WithTimeout(ctx, r.node.cfg.ElectionTimeout)
	defer cancel()
	defer context.AfterFunc(r.node.ctx, cancel)()
	answer, err := r.node.cfg.Mesh.Call(ctx, lead.Leader, kindReadIndex, encodeConfirm(term))
	if err != nil {
		return 0, err
	}

	var msg conclavepb.ReadIndex
	if err := proto.Unmarshal(answer, &msg); err != nil {
		return 0, fmt.Errorf("raftstore: read index from the leader: %w", err)
	}
	return msg.Index, nil
}

// awaitApplied waits until the Machine has published index.
func (r *readRounds) awaitApplied(ctx context.Context, index uint64) error {
	r.mu.Lock()
	if r.node.cfg.Machine.Applied() >= index {
		r.mu.Unlock()
		return nil
	}
	reached := make(chan struct{})
	r.waits[index] = append(r.waits[index], reached)
	r.mu.Unlock()

	select {
	case <-reached:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.node.ctx.Done():
		return errStopped
	}
}

// notifyApplied ends the waits for index and for lower ones.
func (r *readRounds) notifyApplied(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for at, waits := range r.waits {
		if at > index {
			continue
		}
		for _, reached := range waits {
			close(reached)
		}
		delete(r.waits, at)
	}
}

// stop refuses further reads, and waits for the round in progress. The node's context must have
// ended, so that the round ends soon.
func (r *readRounds) stop() {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.running.Wait()
}
