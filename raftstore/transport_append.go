package raftstore

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/mesh"
)

const (
	// appendTimeout bounds an append with entries, from sending to answer.
	appendTimeout = 5 * time.Second
	// timeoutPerByte is added to that for each byte, which allows for 1 Mbit/s.
	timeoutPerByte = 8 * time.Microsecond
	// slowTimeoutPerByte replaces timeoutPerByte while the follower reports that it receives data.
	slowTimeoutPerByte = 16 * timeoutPerByte
	// maxAppendBytes bounds the entries of one append. A single larger entry may always be sent. It is also about
	// the most that TCP sends in one round trip, with the default buffers of Linux.
	maxAppendBytes = 4 << 20
)

// AppendEntries sends one append and waits for its answer: five seconds or more with entries, up
// to an election timeout without.
func (t *Transport) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.pauseIfAbandoned()
	p, err := t.peer(id)
	if err != nil {
		return err
	}
	if isHeartbeat(args) {
		args.LeaderCommitIndex = 0 // see boundAppend
		return t.heartbeat(p, args, resp)
	}
	if err := t.awaitFollower(p, args.Term); err != nil {
		return err
	}

	if t.commits.matches(p.ID(), args) { // otherwise the follower may reject all of it
		t.extendAppend(args)
	}
	t.boundAppend(args)
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}

	request := mesh.Request{
		Kind: kindAppend, Lane: mesh.Bulk, Timeout: appendTimeout, Size: appendSize(args), Encode: t.appendEncoder(args),
	}
	if len(args.Entries) == 0 {
		request.Lane = mesh.Urgent
		request.Timeout = t.mesh.cfg.ElectionTimeout
	}

	t.commits.recordSent(p.ID(), args)
	payload, err := t.call(p, request)
	canWait := false
	if err == nil {
		canWait, err = decodeAppendReply(payload, resp)
	}
	t.commits.recordResponse(p.ID(), args, resp, canWait, err)
	return err
}

// appendTimeLeft returns how much longer to wait for the answer to an append of the given size, before asking
// again. Giving up too early is harmful: raft sends the same entries again, after ever longer pauses.
func (t *Transport) appendTimeLeft(p *mesh.Peer, size int, waited time.Duration) time.Duration {
	// Nothing can be committed while the leader's own disk is stalled, and the follower's may share the stall.
	if t.node != nil && t.node.Stuck() >= t.mesh.cfg.ElectionTimeout {
		return appendTimeout
	}

	perByte := timeoutPerByte
	if receivedSince(p, time.Now().Add(-appendTimeout)) {
		perByte = slowTimeoutPerByte
	}
	return min(appendTimeout+time.Duration(size)*perByte-waited, appendTimeout)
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

// awaitFollower waits until the peer is connected and its raft runs, or until the append is pointless, because
// the peer was removed or the term has ended. After failed appends raft would pause for up to ten seconds, even if
// the peer is back and responds to heartbeats.
func (t *Transport) awaitFollower(p *mesh.Peer, term uint64) error {
	for {
		changed := t.mesh.Changed()
		ready := p.Connected() && !t.contacts.get(p.ID(), term).refused
		pointless := t.mesh.Peer(p.ID()) != p || t.local.Term() > term
		if ready || pointless {
			return nil
		}

		select {
		case <-changed:
		case <-time.After(t.mesh.cfg.ElectionTimeout / lateHeartbeatDivisor):
		case <-t.abandoned:
			return errTransportClosed
		}
	}
}

// extendAppend adds the following entries to an append that raft has cut off at maxAppendEntries, until it
// reaches maxAppendBytes. Raft continues after the last entry in args. A higher maxAppendEntries would not do,
// because raft loads that many entries whatever their size. The caller must call checkTerm afterwards.
func (t *Transport) extendAppend(args *raft.AppendEntriesRequest) {
	if t.node == nil || len(args.Entries) < maxAppendEntries {
		return
	}

	end := t.node.LastIndex()
	for size := entriesSize(args.Entries); size <= maxAppendBytes; {
		last := args.Entries[len(args.Entries)-1]
		if last.Index >= end || last.Type == raft.LogConfiguration { // a removed member gets no later entry
			return
		}

		next := new(raft.Log)
		if t.node.logs.GetLog(last.Index+1, next) != nil {
			return // raft meets the same error when it continues
		}
		args.Entries = append(args.Entries, next)
		size += entryBound(next)
	}
}

// boundAppend removes entries beyond maxAppendBytes, and reports whether there were any. Raft sends them next.
// boundAppend also lowers the commit index in args to two bounds:
//   - The last entry sent. In the paper the follower does that (figure 2), but the library's follower
//     commits up to the end of its own log without a check.
//   - The last entry that this member has on stable storage, because raft also counts entries that
//     are still being written.
func (t *Transport) boundAppend(args *raft.AppendEntriesRequest) (trimmed bool) {
	size := 0
	for i, e := range args.Entries {
		size += entryBound(e)
		if i > 0 && size > maxAppendBytes {
			args.Entries = slices.Clone(args.Entries[:i]) // frees the others
			trimmed = true
			break
		}
	}

	last, _ := lastOf(args)
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, last, t.local.Durable())
	return trimmed
}
