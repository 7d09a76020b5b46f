package raftstore

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// lateHeartbeatDivisor divides the election timeout. A heartbeat whose response takes longer than that is late.
const lateHeartbeatDivisor = 20

// isHeartbeat reports whether an append says nothing about the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return args.PrevLogEntry == 0 && len(args.Entries) == 0
}

// heartbeat sends a heartbeat. If the response is late, but the follower has recently shown that it is alive,
// heartbeat reports success without waiting for it.
//
// The library sends the next heartbeat only after the response, and steps down after half an election timeout
// without one. A lost packet, or a follower whose main loop waits for a sync, would then cause an election. The
// assumed success is safe because it only delays that step: neither commits nor reads count heartbeats.
func (t *Transport) heartbeat(p *mesh.Peer, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}
	if err := t.mesh.maySend(kindAppend); err != nil {
		return err
	}

	term := args.Term
	answers := make(chan mesh.Answer, 1)
	request := mesh.Request{Kind: kindAppend, Size: appendSize(args), Encode: t.appendEncoder(args)}
	err := t.sendUrgent(p, request, func(a mesh.Answer) {
		t.contacts.recordHeartbeat(p.ID(), term, a)
		answers <- a
	})
	if err != nil {
		return err
	}

	election := t.mesh.cfg.ElectionTimeout
	for range lateHeartbeatDivisor {
		select {
		case a := <-answers:
			if a.Err != nil {
				return a.Err
			}
			_, err := decodeAppendReply(a.Payload, resp)
			return err
		case <-t.abandoned:
			return errTransportClosed
		case <-time.After(election / lateHeartbeatDivisor):
		}

		if t.seemsAlive(p, term) {
			*resp = raft.AppendEntriesResponse{Term: term, Success: true}
			return nil
		}
	}
	return noResponseError(p, election)
}

// seemsAlive reports whether a follower has recently responded. If it has not done so for a while, seemsAlive
// also asks for its Progress, to which a member responds even while raft's main loop is blocked. kindConfirm would
// not do: its response uses another connection than raft's responses, and would hide that these are lost.
func (t *Transport) seemsAlive(p *mesh.Peer, term uint64) bool {
	last := t.contacts.get(p.ID(), term)
	silent := time.Since(last.alive)
	limit := t.timeouts().silence

	if silent > limit/2 {
		request := mesh.Request{Kind: kindLevel, Encode: func(b []byte) []byte { return b }}
		// If the request cannot be sent, the follower stays silent.
		_ = t.sendUrgent(p, request, func(a mesh.Answer) { t.contacts.recordTerm(p.ID(), term, a) })
	}
	return silent < limit && !last.refused
}

// sendUrgent sends a request, and calls onAnswer if the response arrives within an election timeout.
func (t *Transport) sendUrgent(p *mesh.Peer, r mesh.Request, onAnswer func(mesh.Answer)) error {
	r.Lane = mesh.Urgent
	r.Timeout = t.mesh.cfg.ElectionTimeout
	id, err := p.RequestFunc(r, onAnswer)
	if err == nil {
		time.AfterFunc(r.Timeout, func() { p.Cancel(id) })
	}
	return err
}

// A contact records one follower's latest responses to the leader.
type contact struct {
	alive     time.Time // when it last responded in any way that accepts this leader
	responded time.Time // when its raft last accepted a heartbeat
	logEnd    uint64    // its last entry at that time, durable or not
	refused   bool      // it has refused the last heartbeat, for example because its raft is stopped
}

// contacts holds the contact of each follower, in the newest term that this member has led.
type contacts struct {
	mu     sync.Mutex
	term   uint64
	byPeer map[uint64]contact
}

func (c *contacts) get(peer, term uint64) contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		return contact{}
	}
	return c.byPeer[peer]
}

func (c *contacts) update(peer, term uint64, change func(*contact)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term {
		return
	}
	if term > c.term || c.byPeer == nil {
		c.term = term
		c.byPeer = map[uint64]contact{}
	}

	last := c.byPeer[peer]
	change(&last)
	c.byPeer[peer] = last
}

// recordHeartbeat records the outcome of a heartbeat.
func (c *contacts) recordHeartbeat(peer, term uint64, a mesh.Answer) {
	var resp raft.AppendEntriesResponse
	_, err := decodeAppendReply(a.Payload, &resp)
	_, refused := errors.AsType[*mesh.CallError](a.Err)

	c.update(peer, term, func(last *contact) {
		last.refused = refused
		if a.Err == nil && err == nil && resp.Success {
			last.alive = time.Now()
			last.responded = last.alive
			last.logEnd = resp.LastLog
		}
	})
}

// recordTerm records the response to a request for a follower's Progress. An older term counts, because the
// follower may still be storing the leader's.
func (c *contacts) recordTerm(peer, term uint64, a mesh.Answer) {
	var theirs conclavepb.Level
	if a.Err == nil && proto.Unmarshal(a.Payload, &theirs) == nil && theirs.Term <= term {
		c.update(peer, term, func(last *contact) { last.alive = time.Now() })
	}
}
