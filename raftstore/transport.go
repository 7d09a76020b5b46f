package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// Kinds of frames that carry raft's messages.
const (
	kindAppend        mesh.Kind = 0x1000000
	kindCommit        mesh.Kind = 0x1000001
	kindVote          mesh.Kind = 0x1000002
	kindPreVote       mesh.Kind = 0x1000003
	kindTimeoutNow    mesh.Kind = 0x1000004
	kindSnapshot      mesh.Kind = 0x1000005
	kindSnapshotChunk mesh.Kind = 0x1000006
	kindSnapshotEnd   mesh.Kind = 0x1000007
	// kindSnapshotCompare is refused by members of version 0.1.0.
	kindSnapshotCompare mesh.Kind = 0x1000008
)

const (
	// appendTimeout bounds an append with entries, from sending to answer.
	appendTimeout = 5 * time.Second
	// byteTime is added to that for each byte outside a pipeline, so that a member catches up over a slow link.
	byteTime = 8 * time.Microsecond
	// appendBytes bounds the entries of one append. A single larger entry may always be sent.
	appendBytes = 4 << 20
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
	mesh     *Mesh
	local    replica
	guard    *commitGuard // nil without a Node
	awaited  func() bool  // Config.CommitAwaited; may be nil
	consumer chan raft.RPC
	commits  commitPusher
	campaign campaign
	done     chan struct{}
	leaving  chan struct{} // closed by abandon
	wg       sync.WaitGroup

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
	// Flush waits until all entries stored before the call are on stable storage, and the Machine is not
	// far behind. It returns an error after a failed write, or when quit is closed.
	Flush(quit <-chan struct{}) error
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
		mesh:     m,
		local:    local,
		consumer: make(chan raft.RPC),
		done:     make(chan struct{}),
		inbox:    map[uint64]*inbox{},
		leaving:  make(chan struct{}),
		campaign: campaign{self: m.cfg.Self, window: m.cfg.ElectionTimeout / campaignShare},
	}
	t.commits = commitPusher{send: t.sendCommit, followers: map[uint64]*ackedBy{}, log: m.cfg.Log}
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
	if !wait.Passed(t.leaving) {
		close(t.leaving)
	}
}

// pauseIfAbandoned replaces the backoff that raft skips once it shuts down. A leadership transfer
// retries replication until it times out or raft's main loop exits. If that loop waits for the disk,
// the retries would occupy a CPU.
func (t *Transport) pauseIfAbandoned() {
	if wait.Passed(t.leaving) {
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

// AppendEntries sends one append and waits for its answer: five seconds or more with entries, up
// to an election timeout without.
func (t *Transport) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.pauseIfAbandoned()
	p, err := t.peer(id)
	if err != nil {
		return err
	}
	if err := t.awaitConnection(p, args); err != nil {
		return err
	}
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}
	t.boundAppend(args)
	lane, timeout := mesh.Bulk, appendTimeout+time.Duration(appendSize(args))*byteTime
	if len(args.Entries) == 0 {
		lane, timeout = mesh.Urgent, t.mesh.cfg.ElectionTimeout
	}
	t.commits.sent(p.ID(), args)
	payload, err := t.call(p, mesh.Request{
		Kind: kindAppend, Lane: lane, Timeout: timeout, Size: appendSize(args), Encode: t.appendEncoder(args),
	})
	canWait := false
	if err == nil {
		canWait, err = decodeAppendReply(payload, resp)
	}
	t.commits.answered(p.ID(), args, resp, canWait, err)
	return err
}

// checkTerm returns an error if this member has left the term in which raft built a message. The
// library's replication keeps reading the log for a moment after a leader has stepped down. If the
// next leader replaces entries meanwhile, an append can join a previous entry of the old log to
// entries of the new one, and a follower that accepts it has a log that no leader ever had. Raft
// raises the term before it replaces entries, so a message that passes this check is consistent.
func (t *Transport) checkTerm(term uint64) error {
	if t.local.Term() > term {
		return errSteppedDown
	}
	return nil
}

// appendEncoder returns the function that encodes an append, with the time of its previous entry.
func (t *Transport) appendEncoder(args *raft.AppendEntriesRequest) func([]byte) []byte {
	prevTime := t.guard.appendedAt(args.PrevLogEntry, args.PrevLogTerm)
	return func(b []byte) []byte { return putUint(encodeAppend(b, args), fieldPrevTime, uint64(prevTime)) }
}

// awaitConnection waits until the peer is connected, or until the append is pointless, because
// the peer was removed or the term has ended. An append to an unconnected peer would fail. After
// failed appends raft pauses, up to ten seconds, even if the peer is back and answers
// heartbeats. Heartbeats do not wait here, because raft notices by them that the peer is back.
func (t *Transport) awaitConnection(p *mesh.Peer, args *raft.AppendEntriesRequest) error {
	if p.Connected() || args.PrevLogEntry == 0 && len(args.Entries) == 0 {
		return nil
	}
	look := time.NewTicker(t.mesh.cfg.ElectionTimeout)
	defer look.Stop()
	for {
		changed := t.mesh.Changed()
		if p.Connected() || t.mesh.Peer(p.ID()) != p || t.local.Term() > args.Term {
			return nil
		}
		select {
		case <-changed:
		case <-look.C:
		case <-t.leaving:
			return errTransportClosed
		}
	}
}

// boundAppend removes entries beyond appendBytes. Raft sends them next, because it continues
// after the last entry in args. boundAppend also lowers the commit index in args to two bounds:
//   - The last entry sent. In the paper the follower does that (figure 2), but the library's follower
//     commits up to the end of its own log without a check.
//   - The last entry that this member has on stable storage, because raft also counts entries that
//     are still being written.
func (t *Transport) boundAppend(args *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range args.Entries {
		size += entryOverhead + len(e.Data) + len(e.Extensions)
		if i > 0 && size > appendBytes {
			args.Entries = slices.Clone(args.Entries[:i]) // frees the others
			break
		}
	}
	last, _ := lastOf(args)
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, last, t.local.Durable())
}

// RequestVote asks a peer for its vote. It waits at most an election timeout for the answer.
func (t *Transport) RequestVote(id raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.mesh.maySend(kindVote); err != nil {
		return err // no vote was requested, so campaign need not know
	}
	t.campaign.recordVoting()
	err := t.callMessage(id, kindVote, voteMessage(args), func(b []byte) error { return decodeVoteReply(b, resp) })
	if err == nil {
		t.campaign.voted(resp.Granted)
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
	if err := t.campaign.awaitTurn(t.leaving); err != nil {
		return err
	}
	err := t.callMessage(id, kindPreVote, preVoteMessage(args), func(b []byte) error { return decodePreVoteReply(b, resp) })
	if err != nil {
		return err
	}
	return t.campaign.answered(resp.Granted)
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

// call sends a raft message and waits for its answer.
func (t *Transport) call(p *mesh.Peer, r mesh.Request) ([]byte, error) {
	timer := time.NewTimer(r.Timeout)
	defer timer.Stop()
	answers := make(chan mesh.Answer, 1)
	id, err := t.request(p, r, answers)
	if err != nil {
		return nil, err
	}
	select {
	case a := <-answers:
		return a.Payload, a.Err
	case <-timer.C:
		err = fmt.Errorf("no response from %v within %v", p, r.Timeout)
	case <-t.leaving:
		err = errTransportClosed
	}
	p.Cancel(id)
	return nil, err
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

// PushCommit sends the commit index to the followers: at once, or within 10 ms to those that can
// wait (see Config.CommitAwaited). Each gets it only up to the last entry that it has acknowledged.
// PushCommit never blocks, and does nothing if this member does not lead.
func (m *Mesh) PushCommit(index uint64) {
	if t := m.transport.Load(); t != nil {
		t.commits.push(index)
	}
}
