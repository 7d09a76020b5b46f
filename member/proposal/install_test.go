package proposal

import (
	"errors"
	"testing"
)

// inFlightBatch makes a batch of one request that has left the queue.
func inFlightBatch(p *Proposer, id uint64) *batch {
	b := batchWithWaiters(1)
	b.id = id
	p.mu.Lock()
	defer p.mu.Unlock()
	p.proposed[id] = b
	return b
}

// isClosed reports whether a channel is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A follower's batch is on its way when a state is installed that contains its entry. When a
// later term opens, the batch must not be proposed again, or it would be applied twice.
func TestProposer_installedWhileInFlight(t *testing.T) {
	p := newTestProposer(t)
	inside := inFlightBatch(p, 100)
	lost := p.beginAttempt(inside, 5)
	unsent := inFlightBatch(p, 101) // has found no leader yet
	refused := inFlightBatch(p, 102)
	p.beginAttempt(refused, 5)
	refused.markRejected()

	p.Installed(5)
	p.TermOpened(6)

	if isClosed(lost) {
		t.Fatal("the batch is proposed again")
	}
	if !isClosed(inside.done) {
		t.Fatal("the batch still waits")
	}
	if r := <-inside.waiters[0].result; !errors.Is(r.Err, ErrTimeout) {
		t.Fatalf("the request got %+v", r)
	}
	for _, b := range []*batch{unsent, refused} {
		if isClosed(b.done) {
			t.Error("a batch that was not proposed was given up")
		}
	}
	if p.beginAttempt(unsent, 4) != nil {
		t.Error("an attempt began in a term before the installed state's")
	}
}
