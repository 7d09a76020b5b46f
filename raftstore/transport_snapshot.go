package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// An install consists of these requests:
//   - The install itself. The peer answers it when it runs with the new state.
//   - Chunks with the content. The peer answers each when it is written. It may have some of them
//     from an earlier attempt: see install_continue.go.
//   - An end frame with the checksum of the whole content. The sender repeats it until the install is
//     answered. The peer answers each one as a sign that it still works, because loading a large
//     state takes longer than any fixed timeout.
const (
	chunkBytes   = 256 << 10
	chunksAtOnce = 4  // chunks in flight to members of version 0.1.0
	mostAtOnce   = 32 // chunks in flight to later versions: 160 MiB/s with a round trip of 50 ms
	chunkHead    = 16 // id of the install, offset
	endBytes     = 12 // id of the install, checksum
	// snapshotStall is how long either side waits for a sign of life from the other.
	snapshotStall = 10 * time.Second
	// answerAfter is how long the sender waits for the answer to the install after a refused
	// chunk. The peer refuses chunks once it has answered the install, and the refusal may arrive
	// first.
	answerAfter = time.Second
	// askAgain is the pause between two end frames.
	askAgain = 2 * time.Second
	// snapshotFinish bounds how long the peer may work after the last chunk. A state of 8 GiB
	// loads in a few minutes.
	snapshotFinish = 30 * time.Minute
)

var errSnapshotStalled = fmt.Errorf("raftstore: the snapshot transfer made no progress for %v", snapshotStall)

// InstallSnapshot sends a snapshot to a peer, and waits until the peer has installed it. It
// gives up after ten seconds without a sign of life from the peer. All installs that a member
// sends share one installPace.
func (t *Transport) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.pauseIfAbandoned()
	p, err := t.peer(id)
	if err != nil {
		return err
	}
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}
	if err := t.mesh.checkShare(p.ID()); err != nil {
		return err
	}

	history, err := t.guard.history(args.LastLogIndex)
	if err != nil {
		return err
	}
	offer := snapshotMessage(args)
	offer.History = history.message()
	body, err := proto.Marshal(offer)
	if err != nil {
		return err
	}

	end := t.mesh.snapshots.out.begin(p.String())
	s := &outgoingSnapshot{transport: t, peer: p, data: io.LimitReader(data, args.Size), sum: crc32.New(castagnoli), atOnce: chunksAtOnce}
	s.progress = newProgress(t.mesh.cfg.Log, "sending a snapshot", p.String(), args.Size)
	err = s.install(body, resp)
	end(err == nil && resp.Success)
	return err
}

// outgoingSnapshot is an install that is being sent.
type outgoingSnapshot struct {
	transport *Transport
	peer      *mesh.Peer
	data      io.Reader
	sum       hash.Hash32
	progress  *progress
	id        uint64
	offset    uint64
	answers   chan mesh.Answer // of the install
	under     []sentChunk      // chunks without an answer, oldest first
	ended     bool             // all data is read

	kept    uint64          // bytes that the peer has from an earlier attempt
	atOnce  int             // chunks that the peer takes without an answer
	read    []snapshotPiece // not sent yet
	buffers [][]byte        // of read
}

type sentChunk struct {
	id      uint64
	answers chan mesh.Answer
}

// errAnswered: the peer has answered the install before the sender was done.
var errAnswered = errors.New("raftstore: the install request already has a response")

func (s *outgoingSnapshot) install(body []byte, resp *raft.InstallSnapshotResponse) error {
	var err error
	s.id, s.answers, err = s.request(kindSnapshot, len(body), func(b []byte) []byte { return append(b, body...) })
	if err != nil {
		return err
	}
	defer s.peer.Cancel(s.id)

	if err = s.askKept(); err == nil {
		err = s.sendChunks()
	}
	if err == nil { // again, because reading the state may have found more missing values
		err = s.transport.mesh.checkShare(s.peer.ID())
	}
	if err == nil {
		err = s.finish()
	}
	if err != nil && !errors.Is(err, errAnswered) {
		return err
	}

	a := <-s.answers
	if a.Err != nil {
		return a.Err
	}
	return decodeSnapshotReply(a.Payload, resp)
}

func (s *outgoingSnapshot) request(kind mesh.Kind, size int, encode func([]byte) []byte) (uint64, chan mesh.Answer, error) {
	answers := make(chan mesh.Answer, 1)
	id, err := s.transport.request(s.peer, mesh.Request{
		Kind: kind, Lane: mesh.Bulk, Timeout: snapshotStall, Size: size, Encode: encode,
	}, answers)
	return id, answers, err
}

// sendChunks sends the whole content, and waits until the peer has written it.
func (s *outgoingSnapshot) sendChunks() error {
	defer func() {
		for _, c := range s.under {
			s.peer.Cancel(c.id)
		}
	}()

	hasUnsent := func() bool { return !s.ended || len(s.read) > 0 }
	// Fill the window of unacknowledged chunks, then wait for the oldest.
	for hasUnsent() || len(s.under) > 0 {
		for hasUnsent() && len(s.under) < s.transport.mesh.snapshots.pace.chunks(s.atOnce) {
			if err := s.sendChunk(); err != nil {
				return err
			}
		}

		if len(s.under) == 0 {
			return nil
		}
		if _, err := s.await(s.under[0].answers); err != nil {
			return err
		}
		s.under = s.under[1:]
	}
	return nil
}

// sendChunk sends the next chunk, as soon as the installPace allows it. It skips one that the peer
// has.
func (s *outgoingSnapshot) sendChunk() error {
	p, err := s.next()
	n := len(p.data)
	if err != nil || n == 0 {
		return err
	}

	paceTimer := time.NewTimer(s.transport.mesh.snapshots.pace.reserve(n))
	defer paceTimer.Stop()
	select {
	case <-paceTimer.C:
	case a := <-s.answers:
		return s.answered(a)
	case <-s.transport.leaving:
		return errTransportClosed
	}

	s.sum.Write(p.data)
	defer func() {
		s.offset += uint64(n)
		s.progress.add(n)
	}()
	if p.same {
		return nil
	}

	id, answers, err := s.request(kindSnapshotChunk, chunkHead+n, func(b []byte) []byte {
		b = binary.BigEndian.AppendUint64(b, s.id)
		b = binary.BigEndian.AppendUint64(b, s.offset)
		return append(b, p.data...)
	})
	if err != nil {
		return err
	}
	s.under = append(s.under, sentChunk{id, answers})
	return nil
}

// await waits for the answer to any frame but that of the install itself.
func (s *outgoingSnapshot) await(answers chan mesh.Answer) ([]byte, error) {
	stall := time.NewTimer(snapshotStall)
	defer stall.Stop()

	select {
	case a := <-answers:
		if a.Err == nil {
			return a.Payload, nil
		}
		stall.Reset(answerAfter)
		select { // the peer may have answered the install before
		case installAnswer := <-s.answers:
			return nil, s.answered(installAnswer)
		case <-stall.C:
			return nil, a.Err
		}
	case a := <-s.answers:
		return nil, s.answered(a)
	case <-stall.C:
		return nil, errSnapshotStalled
	case <-s.transport.leaving:
		return nil, errTransportClosed
	}
}

// answered puts the answer to the install back into its channel, where install reads it.
func (s *outgoingSnapshot) answered(a mesh.Answer) error {
	s.answers <- a
	return errAnswered
}

// finish sends end frames until the install is answered. It fails if the peer stops answering them.
func (s *outgoingSnapshot) finish() error {
	for start := time.Now(); time.Since(start) < snapshotFinish; {
		id, answers, err := s.request(kindSnapshotEnd, endBytes, func(b []byte) []byte {
			return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, s.id), s.sum.Sum32())
		})
		if err != nil {
			return err
		}
		_, err = s.await(answers)
		s.peer.Cancel(id)
		if err != nil {
			return err
		}

		select {
		case a := <-s.answers:
			return s.answered(a)
		case <-time.After(askAgain):
		case <-s.transport.leaving:
			return errTransportClosed
		}
	}
	return fmt.Errorf("no response from %v within %v of the last byte", s.peer, snapshotFinish)
}
