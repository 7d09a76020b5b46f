package raftstore

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// Kinds of frames that carry raft's messages.
const (
	kindAppend          mesh.Kind = 0x1000000
	kindCommit          mesh.Kind = 0x1000001
	kindVote            mesh.Kind = 0x1000002
	kindPreVote         mesh.Kind = 0x1000003
	kindTimeoutNow      mesh.Kind = 0x1000004
	kindSnapshot        mesh.Kind = 0x1000005
	kindSnapshotChunk   mesh.Kind = 0x1000006
	kindSnapshotEnd     mesh.Kind = 0x1000007
	kindSnapshotCompare mesh.Kind = 0x1000008
)

var (
	errTransportClosed = errors.New("raftstore: transport is closed")
	errSteppedDown     = errors.New("raftstore: this member is no longer the leader of that term")
)

// Transport is a raft.Transport on a Mesh. It belongs to one instance of raft. The mesh passes
// arriving messages to the transport that has called serve last.
//
// Raft's addresses are member ids as text. There is no fast path for heartbeats: every message
// goes through Consumer, in the order in which its sender sent it.
type Transport struct {
	mesh          *Mesh
	local         replica
	node          *Node        // nil if another program runs raft
	guard         *commitGuard // nil without a Node
	commitAwaited func() bool  // Config.CommitAwaited; may be nil
	consumer      chan raft.RPC
	commits       commitPusher
	campaign      campaign
	contacts      contacts
	adapted       atomic.Pointer[timeouts] // see adaptTimeoutsLoop
	done          chan struct{}
	abandoned     chan struct{} // closed by abandon
	wg            sync.WaitGroup

	// transferredTerm is the last term in which a leader has asked this member to succeed it.
	transferredTerm atomic.Uint64

	mu     sync.Mutex
	closed bool
	inbox  map[uint64]*inbox
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// replica is the member as its Transport sees it. Raft learns that entries are stored before
// they are on stable storage. Peers must learn it only afterwards.
type replica interface {
	// Durable returns the newest index on stable storage.
	Durable() uint64
	// Flush waits until the entries up to last are on stable storage.
	// It returns an error after a failed write, or when quit is closed.
	Flush(last uint64, quit <-chan struct{}) error
	// Begin returns the index of the first entry of the log, or of the next one if the log is
	// empty. All entries before it are committed, and on stable storage in the state.
	Begin() uint64
	// Term returns the newest term that this member has seen.
	Term() uint64
	// SilentLeader returns the leader that raft still follows although it has been silent
	// for so long that another member may stand for election; empty if there is none.
	SilentLeader() raft.ServerAddress
	// Voter returns wanted if it is a voter in the newest membership, otherwise any other
	// voter; empty if none is known.
	Voter(wanted string) string
	// Refused is called when this member did not vote for a candidate in a term.
	Refused(candidate, term uint64)
}

// Transport returns the transport for a new instance of raft. It can send at once. It receives
// messages after serve.
func (m *Mesh) Transport(local replica) *Transport {
	t := &Transport{
		mesh:      m,
		local:     local,
		consumer:  make(chan raft.RPC),
		done:      make(chan struct{}),
		inbox:     map[uint64]*inbox{},
		abandoned: make(chan struct{}),
		campaign:  campaign{self: m.cfg.Self, election: m.cfg.ElectionTimeout},
	}
	t.commits = commitPusher{send: t.sendCommit, followers: map[uint64]*followerProgress{}, log: m.cfg.Log}
	return t
}

// serve makes the mesh pass arriving messages to this instance of raft. From then on this
// member's term must be read from the same instance, because an older one does not know its
// newest vote.
func (t *Transport) serve() { t.mesh.transport.Store(t) }

// abandon ends installs and the waits for answers. Raft would wait for all of them before it
// closes the transport, and a peer that stops at the same time never answers.
func (t *Transport) abandon() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !wait.IsClosed(t.abandoned) {
		close(t.abandoned)
	}
}

// pauseIfAbandoned replaces the backoff that raft skips once it shuts down. A leadership transfer
// retries replication until it times out or raft's main loop exits. If that loop waits for the disk,
// the retries would occupy a CPU.
func (t *Transport) pauseIfAbandoned() {
	if wait.IsClosed(t.abandoned) {
		time.Sleep(time.Millisecond)
	}
}

// Close ends the transport's goroutines. Raft calls it when it shuts down. The Mesh stays open.
func (t *Transport) Close() error {
	t.mesh.transport.CompareAndSwap(t, nil)
	t.abandon()
	t.mu.Lock()
	if !t.closed {
		t.closed = true
		close(t.done)
	}
	t.mu.Unlock()
	t.wg.Wait()
	t.commits.pushDelayed()
	return nil
}

// start runs f on a goroutine that Close waits for. After Close it returns false.
func (t *Transport) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.wg.Go(f)
	return true
}

// Consumer returns the channel of the peers' messages to raft.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// LocalAddr returns this member's id as text.
func (t *Transport) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(memberText(t.mesh.cfg.Self))
}

// EncodePeer returns the member's id. It ignores the address.
func (t *Transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// DecodePeer is the reverse of EncodePeer.
func (t *Transport) DecodePeer(id []byte) raft.ServerAddress { return raft.ServerAddress(id) }

// SetHeartbeatHandler does nothing. The fast path for heartbeats races with raft's main loop
// (hashicorp/raft issue 695).
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// RequestVote asks a peer for its vote. It waits for the answer as long as the election can last.
func (t *Transport) RequestVote(id raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.mesh.maySend(kindVote); err != nil {
		return err // no vote was requested, so campaign need not know
	}
	t.campaign.recordVoting(t.timeouts().election)
	err := t.callMessage(id, kindVote, voteMessage(args), func(b []byte) error { return decodeVoteReply(b, resp) })
	if err == nil {
		t.campaign.onVoteResponse(resp.Granted)
	}
	return err
}

// RequestPreVote asks a peer for a pre-vote. It waits at most an election timeout for the
// answer. If another member asks for votes at the same time, it may delay the request, or ignore
// the answer; see campaign.
func (t *Transport) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.mesh.maySend(kindPreVote); err != nil {
		return err
	}
	if err := t.campaign.awaitTurn(args.Term, t.abandoned); err != nil {
		return err
	}
	err := t.callMessage(id, kindPreVote, preVoteMessage(args), func(b []byte) error { return decodePreVoteReply(b, resp) })
	if err != nil {
		return err
	}
	return t.campaign.onPreVoteResponse(resp.Granted)
}

// TimeoutNow asks a peer to stand for election at once. It waits at most an election timeout for
// the answer.
func (t *Transport) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.callMessage(id, kindTimeoutNow, timeoutNowMessage(args), func(b []byte) error { return decodeTimeoutNowReply(b, resp) })
}

func (t *Transport) peer(id raft.ServerID) (*mesh.Peer, error) {
	number, err := memberID(string(id))
	if err != nil {
		return nil, err
	}
	p := t.mesh.Peer(number)
	if p == nil {
		return nil, fmt.Errorf("%w: %x is not a peer", mesh.ErrUnreachable, number)
	}
	return p, nil
}

// call sends a raft message and waits for its answer. An append with entries may exceed r.Timeout; see
// appendTimeLeft.
func (t *Transport) call(p *mesh.Peer, r mesh.Request) ([]byte, error) {
	timer := time.NewTimer(r.Timeout)
	defer timer.Stop()
	answers := make(chan mesh.Answer, 1)
	id, err := t.request(p, r, answers)
	if err != nil {
		return nil, err
	}
	defer p.Cancel(id)

	for began := time.Now(); ; {
		select {
		case a := <-answers:
			return a.Payload, a.Err
		case <-t.abandoned:
			return nil, errTransportClosed
		case <-timer.C:
		}

		if r.Kind != kindAppend || r.Lane != mesh.Bulk {
			return nil, noResponseError(p, r.Timeout)
		}
		left := t.appendTimeLeft(p, r.Size, time.Since(began))
		if left <= 0 {
			return nil, noResponseError(p, time.Since(began).Round(time.Second))
		}
		timer.Reset(left)
	}
}

func noResponseError(p *mesh.Peer, waited time.Duration) error {
	return fmt.Errorf("no response from %v within %v", p, waited)
}

// request sends a raft message, unless the watchdog holds it back.
func (t *Transport) request(p *mesh.Peer, r mesh.Request, answers chan mesh.Answer) (id uint64, err error) {
	if err := t.mesh.maySend(r.Kind); err != nil {
		return 0, err
	}
	return p.Request(r, answers)
}

// sendCommit queues a commit index for a peer. It replaces one that is not sent yet.
func (t *Transport) sendCommit(peer uint64, args *raft.AppendEntriesRequest) bool {
	p := t.mesh.Peer(peer)
	return p != nil && t.mesh.maySend(kindCommit) == nil && p.Notify(mesh.Request{
		Kind: kindCommit, Lane: mesh.Latest, Size: appendSize(args),
		Encode: func(b []byte) []byte { return encodeAppend(b, args) },
	})
}

// pushCommit sends the commit index to the followers: at once, or within 10 ms to those that can
// wait (see Config.CommitAwaited). Each gets it only up to the last entry that it has acknowledged.
// pushCommit never blocks, and does nothing if this member does not lead.
func (m *Mesh) pushCommit(index uint64) {
	if t := m.transport.Load(); t != nil {
		t.commits.push(index)
	}
}
