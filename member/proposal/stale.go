package proposal

import (
	"context"
	"errors"

	"github.com/conclave-kv/conclave/internal/base/callercert"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// errStale means that a batch was not proposed, because the certificate of one of its clients may have been revoked.
var errStale = errors.New("member: the log may revoke a certificate that was checked for this batch")

// codeStale is the code with which the leader refuses such a batch.
const codeStale = 3

func isStaleRefusal(err error) bool {
	refused, ok := errors.AsType[*mesh.CallError](err)
	return ok && refused.Code == codeStale
}

// A certificateCheck records that a request's certificate was valid. The zero value is for a request without one.
type certificateCheck struct {
	index  uint64 // this member had applied at least this entry
	repeat callercert.Check
}

// checkCertificate checks the certificate of the caller in ctx against this member's state.
func (p *Proposer) checkCertificate(ctx context.Context) (certificateCheck, error) {
	check := callercert.FromContext(ctx)
	if check == nil {
		return certificateCheck{}, nil
	}

	index := p.node.Applied() // before the check, which may see a later state, but no earlier one
	return certificateCheck{index: index, repeat: check}, check()
}

// addCheck lowers the batch's checkedAt to that of a new request.
func (b *batch) addCheck(c certificateCheck) {
	if c.repeat != nil && (b.checkedAt == 0 || c.index < b.checkedAt) {
		b.checkedAt = c.index
	}
}

// isStale compares the checkedAt of a batch with this member's log.
func (p *Proposer) isStale(checkedAt uint64) bool {
	return checkedAt != 0 && p.node.RevokedAfter(checkedAt)
}

// checkAgain answers the requests of a stale batch whose certificates are revoked, removes them, and returns how
// many requests remain. The caller has waited for a linearizable read since the batch was closed.
//
// So this member has applied every revocation that was acknowledged before the clients sent their requests, and
// the batch needs no further comparison. Otherwise, a series of revocations could delay it forever.
func (p *Proposer) checkAgain(b *batch) (remaining int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished {
		return 0
	}

	var valid []*waiter
	var payload []byte
	start := 0
	for _, w := range b.waiters {
		request := b.payload[start:w.payloadEnd]
		start = w.payloadEnd
		if err := w.certificate.verify(); err != nil {
			w.deliver(fsm.Result{Err: err})
			continue
		}
		valid = append(valid, w)
		payload = append(payload, request...)
	}

	p.unapplied.Add(int64(len(payload) - len(b.payload)))
	b.waiters = valid
	b.payload = payload
	b.checkedAt = 0
	return len(valid)
}

func (c certificateCheck) verify() error {
	if c.repeat == nil {
		return nil
	}
	return c.repeat()
}
