package raftstore

import (
	"bytes"
	"context"
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// ConfirmTerm returns nil if this member has led in term, and a majority was still in that term after the call
// began. Unlike ReadIndex, it does not wait for the Machine, and so for no disk.
func (n *Node) ConfirmTerm(ctx context.Context, term uint64) error {
	if n.guard.err() != nil {
		return errStopped
	}
	_, err := n.confirmLeadership(ctx, term, 0)
	return err
}

// confirmLeadership is the leader's part of a read. It returns the commit index once a majority has confirmed,
// after the read began, that it is still in this term. No later term can then have committed anything before
// the read, because its leader would have needed a vote from that majority. asker is the ID of the follower
// that reads, whose request has already confirmed the term, or 0 for the leader's own read.
func (n *Node) confirmLeadership(ctx context.Context, term, asker uint64) (uint64, error) {
	index, others, need, err := n.beginConfirm(term, asker)
	if err == nil && need > 0 {
		err = n.awaitConfirmations(ctx, term, others, need)
	}
	if err == nil {
		err = n.checkTerm(term)
	}
	return index, err
}

// beginConfirm returns the commit index, the voters that can confirm the term, and how many of
// them are needed.
func (n *Node) beginConfirm(term, asker uint64) (index uint64, others []uint64, need int, err error) {
	if n.openTerm.Load() != term {
		return 0, nil, 0, errDeposed
	}
	index = n.guard.index() // raft may have been restarted since the caller found that this member leads
	ids := voters(n.configuration())
	need = len(ids)/2 + 1
	for _, id := range ids {
		if id == n.cfg.Self || id == asker {
			need--
		} else {
			others = append(others, id)
		}
	}
	return index, others, need, nil
}

// awaitConfirmations waits until need of the others have confirmed the term. It first asks only as many
// as it needs, because each message wakes up a peer. For each one that refuses or cannot be
// reached, it asks one more. If the responses take long, it asks all others, and the next call
// begins with different members.
func (n *Node) awaitConfirmations(ctx context.Context, term uint64, others []uint64, need int) error {
	first := n.confirmFirst.Load()
	answers := make(chan mesh.Answer, len(others))
	confirmed, pending, contacted := 0, 0, 0
	cancels := make([]func(), 0, len(others))

	// requestUpTo contacts more voters until the confirmations and the pending calls add up to target.
	requestUpTo := func(target int) {
		for ; contacted < len(others) && confirmed+pending < target; contacted++ {
			id := others[(first+uint64(contacted))%uint64(len(others))]
			f, err := n.cfg.Mesh.StartCall(id, kindConfirm, encodeConfirm(term), n.cfg.ElectionTimeout, answers)
			if err == nil {
				cancels = append(cancels, f)
				pending++
			}
		}
	}
	defer func() {
		for _, f := range cancels {
			f()
		}
	}()

	slow := n.confirmTimer.After(n.cfg.ElectionTimeout / 100)
	var timedOut <-chan struct{} // nil until slow fires: most responses arrive earlier, and need no timer
	for requestUpTo(need); confirmed < need && pending > 0; {
		select {
		case a := <-answers:
			pending--
			if a.Err == nil && confirmsTerm(a.Payload, term) {
				confirmed++
			}
			requestUpTo(need)
		case <-slow:
			timeoutCtx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
			cancels = append(cancels, cancel)
			slow = nil
			timedOut = timeoutCtx.Done()
			n.confirmFirst.CompareAndSwap(first, first+uint64(need))
			requestUpTo(len(others) + need) // all remaining voters
		case <-timedOut:
			return errDeposed
		case <-n.ctx.Done():
			return errStopped
		}
	}

	if confirmed < need {
		return errDeposed
	}
	return nil
}

// checkTerm returns errDeposed if this member is in another term by now.
func (n *Node) checkTerm(term uint64) error {
	if n.Term() != term {
		return errDeposed
	}
	return nil
}

// encodeConfirm encodes a member's term as a conclavepb.Confirm. It does so by hand, because each read needs
// four of them, and package proto would add 2% to its time.
func encodeConfirm(term uint64) []byte {
	const termField = 1
	payload := protowire.AppendTag(make([]byte, 0, 1+binary.MaxVarintLen64), termField, protowire.VarintType)
	return protowire.AppendVarint(payload, term)
}

func confirmsTerm(payload []byte, term uint64) bool {
	if bytes.Equal(payload, encodeConfirm(term)) {
		return true
	}
	var msg conclavepb.Confirm
	return proto.Unmarshal(payload, &msg) == nil && msg.Term == term
}
