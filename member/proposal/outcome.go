package proposal

import "github.com/conclave-kv/conclave/raftstore/fsm"

// Wants reports whether a request of this member waits for the outcome of a batch.
func (p *Proposer) Wants(id uint64) bool { return p.proposedBatch(id) != nil }

// Deliver answers the requests of a batch that this member has applied. results is nil if the
// entry was skipped, because it was proposed for term and got into the log in a later one.
func (p *Proposer) Deliver(id, term uint64, results []fsm.Result) {
	b := p.proposedBatch(id)
	switch {
	case b == nil:
		drop(results)
	case results == nil:
		b.markLost(term)
	default:
		b.deliver(results)
	}
}

// OpenedTerm returns the newest term whose beginning this member has applied.
func (p *Proposer) OpenedTerm() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.opened
}

// proposedBatch returns a batch that waits for its outcome, nil if it does not.
func (p *Proposer) proposedBatch(id uint64) *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.proposed[id]
}

// TermOpened ends the attempts of earlier terms. The Host calls it when this member has
// applied the first entry of a term.
func (p *Proposer) TermOpened(term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.opened = max(p.opened, term)
	for _, b := range p.proposed {
		b.markLost(term - 1)
	}
}

// Installed ends the requests in progress with an unknown outcome. The Host calls it when this
// member has installed a snapshot from a term. The snapshot may contain batches whose entries
// this member will never see, and proposing them again could apply them twice.
func (p *Proposer) Installed(term uint64) {
	p.mu.Lock()
	p.opened = max(p.opened, term)
	var unknown []*batch
	for _, b := range p.proposed {
		if b.mayBeInLog() {
			unknown = append(unknown, b)
		}
	}
	p.mu.Unlock()
	for _, b := range unknown {
		b.fail(ErrTimeout)
	}
}

// drop releases results that nobody waits for.
func drop(results []fsm.Result) {
	for _, r := range results {
		r.Owed.Drop()
	}
}
