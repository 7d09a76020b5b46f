package raftstore

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

const (
	// pipelineDepth bounds the appends of one pipeline that have no answer yet, or whose answer
	// raft has not read yet.
	pipelineDepth = 64
	// pipelinePollInterval is how often a full pipeline checks for room, because raft does not signal
	// that it has read answers.
	pipelinePollInterval = 10 * time.Millisecond
	// pipelineBytes bounds the entries of these appends, in bytes. A single append may always be
	// sent.
	pipelineBytes = 16 << 20
)

// pipelineLimit is pipelineBytes for this member's memory. An inbox does not shrink, because the leader may have
// more memory.
var pipelineLimit = int(max(budget.Scaled(pipelineBytes), maxAppendBytes))

// errBehind ends a pipeline whose follower lacks more than fits in an append. In a pipeline raft sends one
// append for each new entry, and without new ones only one after each CommitTimeout. Without a
// pipeline it sends one append after the other.
var errBehind = errors.New("raftstore: the follower is far behind and the log is idle; replicating without a pipeline")

// errRefused ends a pipeline whose follower has refused an append, or knows a newer term. Raft
// reads no further answer after that one, and would wait forever for room in a full pipeline.
var errRefused = errors.New("raftstore: the follower rejected an append; closing the pipeline")

// pipeline sends appends to one peer without waiting for answers. It passes answered appends on
// to raft, in order. The goroutine that reads the peer's connection does that itself, because a
// further goroutine would have to wake up for each answer.
//
// A failed pipeline passes on no more appends, and refuses new ones. Raft counts every append that
// it gets back from a pipeline as contact to the follower, even an append that failed.
type pipeline struct {
	transport *Transport
	peer      *mesh.Peer
	completed chan raft.AppendFuture
	failed    chan struct{}
	idleSince time.Time // since when no append is being sent

	mu           sync.Mutex // locked before the peer's, never after
	err          error
	sent         []*appendFuture // without an answer, or waiting for an earlier one's; oldest first
	bytes        int             // of their entries
	lastProgress time.Time       // when an append was last completed
	freed        chan struct{}   // with room for one; signals that sent has become shorter
}

// AppendEntriesPipeline starts a pipeline. It ends with its Close or its first failure.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	peer, err := t.peer(id)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		transport: t,
		peer:      peer,
		completed: make(chan raft.AppendFuture, pipelineDepth),
		failed:    make(chan struct{}),
		freed:     make(chan struct{}, 1),
		idleSince: time.Now(),
	}
	if !t.start(p.failOnTimeout) {
		return nil, errTransportClosed
	}
	return p, nil
}

// AppendEntries sends args. It waits while the pipeline is full. One goroutine at a time may
// call it.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.transport.extendAppend(args)
	if trimmed := p.transport.boundAppend(args); trimmed && p.quiet() {
		return nil, errBehind
	}

	defer func() { p.idleSince = time.Now() }() // after the wait for room, which is not idle time
	f := &appendFuture{args: args, resp: resp, size: appendSize(args), done: make(chan struct{})}
	if err := p.reserve(f); err != nil {
		return nil, err
	}

	p.transport.commits.recordSent(p.peer.ID(), args)
	id, err := p.send(f)
	if err != nil {
		p.fail(err)
		p.transport.commits.recordResponse(p.peer.ID(), args, resp, false, err) // the pipeline may have failed before commits.sent
		return nil, err
	}

	p.mu.Lock()
	f.id = id
	ended := p.err != nil
	p.mu.Unlock()
	if ended {
		p.peer.Cancel(id)
	}
	return f, nil
}

// send sends f, unless its term is over or the watchdog holds it back.
func (p *pipeline) send(f *appendFuture) (id uint64, err error) {
	if err := p.transport.checkTerm(f.args.Term); err != nil {
		return 0, err
	}
	if err := p.transport.mesh.maySend(kindAppend); err != nil {
		return 0, err
	}
	return p.peer.RequestFunc(mesh.Request{
		Kind: kindAppend, Lane: mesh.Bulk, Timeout: appendTimeout, Size: f.size, Encode: p.transport.appendEncoder(f.args),
	}, func(a mesh.Answer) { p.receive(f, a) })
}

// quiet reports whether raft sends the next append only because its CommitTimeout has expired.
func (p *pipeline) quiet() bool {
	return time.Since(p.idleSince) >= commitTimeout(p.transport.mesh.cfg.ElectionTimeout)
}

// reserve waits until the pipeline has room, and adds f to the appends in progress.
func (p *pipeline) reserve(f *appendFuture) error {
	for {
		p.mu.Lock()
		if p.err != nil {
			defer p.mu.Unlock()
			return p.err
		}

		belowDepth := len(p.sent)+len(p.completed) < pipelineDepth
		withinByteLimit := len(p.sent) == 0 || p.bytes+f.size <= pipelineLimit
		if belowDepth && withinByteLimit {
			f.start = time.Now()
			p.sent = append(p.sent, f)
			p.bytes += f.size
			p.mu.Unlock()
			return nil
		}
		p.mu.Unlock()

		select {
		case <-p.freed:
		case <-p.failed:
		case <-time.After(pipelinePollInterval):
		}
	}
}

// receive records the answer to f. Then it completes the oldest appends, up to the first without
// an answer.
func (p *pipeline) receive(f *appendFuture, a mesh.Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f.answer = &a
	for len(p.sent) > 0 && p.sent[0].answer != nil {
		p.completeOldest(p.sent[0])
	}
	wait.Signal(p.freed)
}

// completeOldest passes the oldest append on to raft, with its answer. An error or a refusal
// ends the pipeline. p.mu is held.
func (p *pipeline) completeOldest(f *appendFuture) {
	canWait := false
	err := f.answer.Err
	if err == nil {
		canWait, err = decodeAppendReply(f.answer.Payload, f.resp)
	}
	if err != nil {
		p.failLocked(err)
		return
	}

	p.sent[0] = nil // so that its entries can be freed
	p.sent = p.sent[1:]
	p.bytes -= f.size
	p.lastProgress = time.Now()

	p.transport.commits.recordResponse(p.peer.ID(), f.args, f.resp, canWait, nil)
	f.finish(nil)
	p.completed <- f // never blocks: it has room for all appends in progress
	if !f.resp.Success || f.resp.Term > f.args.Term {
		p.failLocked(errRefused)
	}
}

// failOnTimeout ends the pipeline if an answer takes too long, or when the transport is abandoned.
func (p *pipeline) failOnTimeout() {
	timer := time.NewTimer(appendTimeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			timer.Reset(p.timeout())
		case <-p.failed:
			return
		case <-p.transport.abandoned:
			p.fail(errTransportClosed)
			return
		}
	}
}

// timeout returns how much longer the pipeline waits for the next answer. If the time is over,
// it ends the pipeline.
func (p *pipeline) timeout() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sent) == 0 {
		return appendTimeout
	}

	oldest := p.sent[0]
	waited := min(time.Since(oldest.start), time.Since(p.lastProgress)) // without the time behind earlier appends
	left := p.transport.appendTimeLeft(p.peer, oldest.size, waited)
	if left <= 0 {
		p.failLocked(noResponseError(p.peer, waited.Round(time.Second)))
	}
	return left
}

// fail ends the pipeline. Only the first error is kept.
func (p *pipeline) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failLocked(err)
}

// failLocked ends the pipeline and all appends in progress. p.mu is held.
func (p *pipeline) failLocked(err error) {
	if p.err != nil {
		return
	}
	p.err = err
	close(p.failed)
	for _, f := range p.sent {
		p.peer.Cancel(f.id)
		p.transport.commits.recordResponse(p.peer.ID(), f.args, f.resp, false, err)
		f.finish(err)
	}
	p.sent = nil
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.completed }

// Close ends the pipeline, and all appends without an answer.
func (p *pipeline) Close() error {
	p.fail(raft.ErrPipelineShutdown)
	return nil
}

type appendFuture struct {
	start  time.Time
	args   *raft.AppendEntriesRequest
	resp   *raft.AppendEntriesResponse
	size   int
	id     uint64       // of its frame, 0 until it is sent
	answer *mesh.Answer // nil: none yet
	done   chan struct{}
	err    error
}

func (f *appendFuture) finish(err error) {
	f.err = err
	close(f.done)
}

// Error waits for the answer, or until the pipeline fails.
func (f *appendFuture) Error() error {
	<-f.done
	return f.err
}

// Start returns when the append was sent.
func (f *appendFuture) Start() time.Time { return f.start }

func (f *appendFuture) Request() *raft.AppendEntriesRequest { return f.args }

// Response returns the answer. It is valid once Error has returned nil.
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.resp }
