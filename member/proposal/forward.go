package proposal

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// headerReserve is enough for the header of an entry and a Forward around it, in bytes.
const headerReserve = 80

// encode builds the message for sendToLeader: the entry of a batch, wrapped in a Forward if another member
// leads. It copies the batch only once, because that copy dominates the work of a busy follower.
func (p *Proposer) encode(lead raftstore.Leadership, b *batch) []byte {
	msg := make([]byte, 0, len(b.payload)+headerReserve)
	if lead.Leader == p.cfg.ID {
		return append(fsm.AppendHeader(msg, lead.Term, b.id), b.payload...)
	}
	var scratch [headerReserve]byte
	head := fsm.AppendHeader(scratch[:0], lead.Term, b.id)
	msg = appendForward(msg, forward{term: lead.Term, batch: b.id, checkedAt: b.checkedAt}, len(head)+len(b.payload))
	return append(append(msg, head...), b.payload...)
}

// sendToLeader proposes the batch in a message here, or sends it to the member that leads.
// raftstore.ErrNotLeader and errStale mean that the batch was definitely not proposed.
func (p *Proposer) sendToLeader(ctx context.Context, lead raftstore.Leadership, msg []byte) error {
	if lead.Leader == p.cfg.ID {
		return p.node.Propose(ctx, lead.Term, msg)
	}
	return forwardWithRetry(ctx, func() error {
		_, err := p.host.Forward(ctx, lead.Leader, msg)
		return err
	}, func() bool {
		// A member that was cut off knows no leader for a while, and may return to the
		// same one in the same term. Nobody else leads that term.
		current, _ := p.node.Leadership()
		return current.Term == lead.Term
	})
}

// forwardWithRetry sends a batch to the leader of one term until it responds, or sameTerm returns false.
// Once a connection has been lost, the leader may have the batch, and no later refusal is definite, except as
// stale. Retrying with the same leader is safe, because it accepts a batch only once. Retrying with another one is not.
func forwardWithRetry(ctx context.Context, send func() error, sameTerm func() bool) error {
	for uncertain := false; ; {
		err := send()
		lost := errors.Is(err, mesh.ErrConnectionLost)
		uncertain = uncertain || lost
		switch {
		case err == nil:
			return nil
		case isStaleRefusal(err):
			return errStale
		case NotDelivered(err) && !uncertain:
			return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
		case !lost && !NotDelivered(err), !sameTerm():
			return err
		}
		if !wait.For(ctx, proposeRetryDelay) {
			return err
		}
	}
}

// NotDelivered reports whether err says that the leader did not accept the message.
func NotDelivered(err error) bool {
	if refused, ok := errors.AsType[*mesh.CallError](err); ok {
		return refused.Code == CodeNotLeader || refused.Code == mesh.CodeNoHandler || refused.Code == mesh.CodeBusy
	}
	return errors.Is(err, mesh.ErrUnreachable) || errors.Is(err, mesh.ErrBusy)
}

// CodeNotLeader is the code of a call that was refused because the member does not lead.
const CodeNotLeader = 1

// errLate leaves open whether a batch was proposed. Only the log can tell.
var errLate = errors.New("member: batch arrived too late to know whether it was proposed already")

// AnswerForward proposes a follower's batch as the leader. It answers when this member has
// applied the batch, or refused it.
func (p *Proposer) AnswerForward(ctx context.Context, from uint64, payload []byte) ([]byte, error) {
	msg, err := decodeForward(payload)
	if err != nil {
		return nil, err
	}

	if lead, _ := p.node.Leadership(); lead.Leader != p.cfg.ID || lead.Term != msg.term {
		return nil, &mesh.CallError{Code: CodeNotLeader, Text: "not the leader of that term"}
	}
	if !awaitDisk(ctx, p.hasDiskBudget) {
		return nil, &mesh.CallError{Code: mesh.CodeBusy, Text: "the disk of the leader is too slow"}
	}

	switch p.forwarded.acceptBatch(from, msg.term, msg.batch, func() bool { return p.isStale(msg.checkedAt) }) {
	case refusedAsStale:
		return nil, &mesh.CallError{Code: codeStale, Text: errStale.Error()}
	case acceptedBefore:
		return nil, nil
	case acceptedMaybe:
		return nil, errLate
	}

	ctx, cancel := context.WithTimeout(ctx, p.cfg.RequestTimeout)
	defer cancel()
	err = p.node.Propose(ctx, msg.term, msg.entry)
	if errors.Is(err, raftstore.ErrNotLeader) {
		p.forwarded.release(from, msg.term, msg.batch)
		return nil, &mesh.CallError{Code: CodeNotLeader, Text: err.Error()}
	}
	return nil, err
}
