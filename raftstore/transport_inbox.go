package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/mesh"
)

// Bounds of the messages of one peer that wait for raft, in number and bytes. A peer's pipeline
// has lower bounds, so an inbox fills only if raft does not run.
const (
	inboxMessages = 256
	inboxBytes    = mesh.MaxPayload + 2*pipelineBytes
	// staleAfter is how long a message may wait. After that its sender does not wait for the
	// answer any more.
	staleAfter = appendTimeout
	// replySize is enough room for any answer of raft, in bytes.
	replySize = 128
)

// inbox holds the messages of one peer to raft. One goroutine passes them on to raft, in order,
// without waiting for answers. Two goroutines send the answers, each in order. One sends the
// answers that say that entries are stored, and waits for the disk first. The other sends all
// others, so that heartbeats do not wait for the disk.
type inbox struct {
	transport *Transport
	peer      uint64
	queue     chan inboundMessage
	stored    chan pendingReply
	replies   chan pendingReply
	bytes     atomic.Int64
}

type inboundMessage struct {
	mesh.Frame
	at time.Time
}

type pendingReply struct {
	id    uint64
	size  int
	vote  uint64 // the term in which a vote is asked for, 0 for none
	prev  uint64 // the entry that an append follows
	last  uint64 // the entry at which it ends
	reply <-chan raft.RPCResponse
}

// receiveRaft puts a frame into the inbox of its sender. It does not block.
func (m *Mesh) receiveRaft(p *mesh.Peer, f mesh.Frame) {
	t := m.transport.Load()
	if t == nil {
		p.Refuse(f, mesh.CodeNoHandler, "the member is starting or stopping")
		return
	}
	in := t.inboxOf(p.ID())
	if in == nil {
		p.Refuse(f, mesh.CodeClosed, "raft takes no messages of this member")
		return
	}

	size := int64(len(f.Payload))
	if in.bytes.Add(size) > inboxBytes {
		in.bytes.Add(-size)
		p.Refuse(f, mesh.CodeBusy, "raft takes no messages")
		return
	}
	select {
	case in.queue <- inboundMessage{f, time.Now()}:
	default:
		in.bytes.Add(-size)
		p.Refuse(f, mesh.CodeBusy, "raft takes no messages")
	}
}

// inboxOf returns a peer's inbox, and creates it if needed. It returns nil after Close, or if
// mesh.MaxPeers inboxes exist.
func (t *Transport) inboxOf(peer uint64) *inbox {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}

	in, ok := t.inbox[peer]
	if !ok && len(t.inbox) < mesh.MaxPeers {
		in = &inbox{
			transport: t,
			peer:      peer,
			queue:     make(chan inboundMessage, inboxMessages),
			stored:    make(chan pendingReply, inboxMessages),
			replies:   make(chan pendingReply, inboxMessages),
		}
		t.inbox[peer] = in
		t.wg.Go(in.dispatchLoop)
		t.wg.Go(func() { in.respond(in.stored, t.awaitStored) })
		t.wg.Go(func() { in.respond(in.replies, func(uint64) error { return nil }) })
	}
	return in
}

// dispatchLoop passes the messages on to raft.
func (in *inbox) dispatchLoop() {
	t := in.transport
	for {
		var msg inboundMessage
		select {
		case msg = <-in.queue:
		case <-t.done:
			return
		}

		reply := make(chan raft.RPCResponse, 1)
		rpc, err := in.decode(msg)
		if err == nil {
			rpc.RespChan = reply
			select {
			case t.consumer <- rpc:
			case <-t.done:
				return
			}
		} else {
			reply <- raft.RPCResponse{Error: err}
		}
		if !msg.Answered() {
			in.bytes.Add(-int64(len(msg.Payload)))
			continue
		}

		pending := pendingReply{id: msg.ID, size: len(msg.Payload), vote: voteTerm(rpc.Command), reply: reply}
		answers := in.replies
		if args, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			pending.prev = args.PrevLogEntry
			pending.last, _ = lastOf(args)
			if len(args.Entries) > 0 {
				answers = in.stored
			}
		}
		select {
		case answers <- pending:
		case <-t.done:
			return
		}
	}
}

var errStale = errors.New("raftstore: raft was busy for too long")

// decode decodes a message. It refuses one that has waited too long, or that names another sender
// than the peer. After a divergence it refuses all.
func (in *inbox) decode(msg inboundMessage) (raft.RPC, error) {
	if in.transport.guard.err() != nil {
		return raft.RPC{}, ErrDiverged
	}
	if time.Since(msg.at) > staleAfter {
		return raft.RPC{}, errStale
	}

	command, err := decodeRequest(msg.Kind, msg.Payload)
	if err != nil {
		return raft.RPC{}, err
	}
	from := command.(raft.WithRPCHeader).GetRPCHeader()
	if string(from.ID) != memberText(in.peer) {
		return raft.RPC{}, fmt.Errorf("raftstore: member %x speaks for %q", in.peer, from.ID)
	}

	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		if err := in.prepareAppend(c, msg.Payload); err != nil {
			return raft.RPC{}, err
		}
	case *raft.TimeoutNowRequest:
		in.transport.transferredTerm.Store(in.transport.local.Term() + 1)
	// The next two cases change a request so that it passes two checks of the library. All other
	// rules of voting stay as they are.
	//
	// First, raft refuses to vote while it knows a leader, until its own election timer ends. That
	// timer has a random length, so an election would take as long as the longest timer and not
	// the shortest. A request for a pre-vote passes the check if it has the leader's own address,
	// which is used for nothing else. A request for a vote passes it if it is marked as a transfer
	// of leadership.
	//
	// Second, raft refuses a candidate that is not a voter in the newest membership in its log.
	// That membership may be uncommitted, or older than the committed one. Then no member at all
	// could be elected. The algorithm requires that members vote regardless of the membership
	// that they know (section 4.1 of Ongaro's dissertation). A request for a pre-vote passes the
	// check with the id of any voter, and a request for a vote without an id. The mesh refuses
	// members whose removal is committed.
	case *raft.RequestPreVoteRequest:
		// A member whose disk hangs could not keep its promise. Then two candidates might both
		// have the promise of a majority.
		if err := in.transport.mesh.maySend(kindPreVote); err != nil {
			return raft.RPC{}, err
		}
		if err := in.transport.campaign.admitPreVote(in.peer); err != nil {
			return raft.RPC{}, err
		}
		if leader := in.transport.local.SilentLeader(); leader != "" {
			c.Addr = []byte(leader)
		}
		if voter := in.transport.local.Voter(string(c.ID)); voter != "" {
			c.ID = []byte(voter)
		}
		if in.transport.guard.lacksCommitted(c.LastLogIndex) {
			c.LastLogTerm = 0 // so raft rejects it
		}
	case *raft.RequestVoteRequest:
		c.ID = nil
		c.LeadershipTransfer = c.LeadershipTransfer || in.transport.local.SilentLeader() != ""
		if in.transport.guard.lacksCommitted(c.LastLogIndex) {
			c.LastLogTerm = 0
		}
	}
	return raft.RPC{Command: command}, nil
}

// prepareAppend checks an append against the committed entries, and adapts it to this member's log.
func (in *inbox) prepareAppend(c *raft.AppendEntriesRequest, payload []byte) error {
	prevTime, err := decodePrevTime(payload)
	if err != nil {
		return err
	}
	if in.transport.guard.checkAppend(c, prevTime) != nil {
		return ErrDiverged // the remedy is for this member's operator, not for the leader's log
	}
	in.transport.commits.advanceTerm(c.Term)

	// Raft looks up the previous entry and all new ones in its log. But entries that came
	// with an installed state, or that were truncated, are not there. If a leader lost some
	// answers and sends such entries again, raft would refuse them forever. The leader would
	// then go back entry by entry. It would send its state only when its own log has no older
	// entries, or none older than its state, and that state may not advance without this
	// member.
	//
	// All entries before Begin are committed, so the leader has the same ones. They need
	// neither a comparison nor to be stored, and are removed from the message.
	if begin := in.transport.local.Begin(); c.PrevLogEntry < begin {
		c.PrevLogEntry, c.PrevLogTerm = 0, 0
		c.Entries = slices.DeleteFunc(c.Entries, func(e *raft.Log) bool { return e.Index < begin })
	}
	return nil
}

// voteTerm returns the term in which a message asks for a vote, 0 if it does not ask for one.
func voteTerm(command any) uint64 {
	if args, ok := command.(*raft.RequestVoteRequest); ok {
		return args.Term
	}
	return 0
}

// skipConflicts makes the leader continue after this member's committed entries, if the reply rejects an append
// because this member has another entry at prev. The leader would otherwise go back one entry in each round trip.
func (t *Transport) skipConflicts(reply raft.RPCResponse, prev uint64) {
	r, ok := reply.Response.(*raft.AppendEntriesResponse)
	mismatch := ok && !r.Success && r.NoRetryBackoff
	if mismatch && prev <= r.LastLog && t.guard != nil {
		r.LastLog = min(r.LastLog, t.guard.index())
	}
}

// respond sends raft's responses in order. It calls awaitDurable before each, and returns if that fails.
func (in *inbox) respond(answers <-chan pendingReply, awaitDurable func(last uint64) error) {
	t := in.transport
	for {
		var pending pendingReply
		select {
		case pending = <-answers:
		case <-t.done:
			return
		}

		select {
		case reply := <-pending.reply:
			if awaitDurable(pending.last) != nil {
				return // the log has failed, or the transport is closed
			}
			t.campaign.recordReply(reply)
			t.skipConflicts(reply, pending.prev)
			if r, ok := reply.Response.(*raft.RequestVoteResponse); ok && !r.Granted && r.Term == pending.vote {
				t.local.Refused(in.peer, r.Term)
			}

			in.bytes.Add(-int64(pending.size))
			if p := t.mesh.Peer(in.peer); p != nil {
				canWait := t.commitAwaited != nil && !t.commitAwaited()
				p.RespondWith(pending.id, replySize, func(b []byte) ([]byte, error) { return encodeReplyTo(b, reply, canWait) })
			}
		case <-t.done:
			return
		}
	}
}

// encodeReplyTo appends raft's reply to b. If the reply is an error, it returns that error.
func encodeReplyTo(b []byte, reply raft.RPCResponse, canWait bool) ([]byte, error) {
	if reply.Error != nil {
		return b, reply.Error
	}
	if r, ok := reply.Response.(*raft.AppendEntriesResponse); ok && canWait {
		return putUint(encodeAppendReply(b, r), fieldCanWait, 1), nil
	}
	return encodeReply(b, reply.Response)
}
