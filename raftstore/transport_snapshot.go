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

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// An install consists of these requests:
//   - The install itself. The peer answers it when it runs with the new state.
//   - Chunks with the content. The peer answers each when it is written. It may have some of them
//     from an earlier attempt: see install_continue.go.
//   - An end frame with the checksum of the whole content. The sender repeats it until the install is
//     answered. The peer answers each one as a sign that it still works, because loading a large
//     state takes longer than any fixed timeout.
const (
	chunkBytes        = 256 << 10
	minInFlightChunks = 4  // at the start, and on a slow network
	maxInFlightChunks = 32 // 160 MiB/s with a round trip of 50 ms
	chunkHeaderLen    = 16 // id of the install, offset
	endFrameLen       = 12 // id of the install, checksum
	// snapshotStallTimeout is how long either side waits for a sign of life from the other.
	snapshotStallTimeout = 10 * time.Second
	// installResponseTimeout is how long the sender waits for the answer to the install after a refused
	// chunk. The peer refuses chunks once it has answered the install, and the refusal may arrive
	// first.
	installResponseTimeout = time.Second
	// endFrameInterval is the pause between two end frames.
	endFrameInterval = 2 * time.Second
	// snapshotFinishTimeout bounds how long the peer may work after the last chunk, apart from the time to read
	// the state.
	snapshotFinishTimeout = 30 * time.Minute
)

var errSnapshotStalled = fmt.Errorf("raftstore: the snapshot transfer made no progress for %v", snapshotStallTimeout)

// InstallSnapshot sends a snapshot to a peer, and waits until the peer has installed it. It
// gives up after ten seconds without a sign of life from the peer. All installs that a member
// sends share one installPacer.
func (t *Transport) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.pauseIfAbandoned()
	p, err := t.peer(id)
	if err != nil {
		return err
	}
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}
	if err := t.mesh.checkStateGuard(p.ID()); err != nil {
		return err
	}

	history, err := t.guard.history(args.LastLogIndex)
	if err != nil {
		return err
	}
	offer := snapshotMessage(args)
	offer.History = history.toProto()
	body, err := proto.Marshal(offer)
	if err != nil {
		return err
	}

	end := t.mesh.snapshots.out.begin(p.String())
	s := &outgoingSnapshot{transport: t, peer: p, data: io.LimitReader(data, args.Size), sum: crc32.New(castagnoli), maxInFlight: minInFlightChunks}
	s.progress = newProgress(t.mesh.cfg.Log, "sending a snapshot", p.ID(), args.Size)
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
	responses chan mesh.Answer // of the install
	inFlight  []sentChunk      // chunks without an answer, oldest first
	eof       bool             // all data is read

	partialSize uint64          // bytes that the peer has from an earlier attempt
	maxInFlight int             // chunks that the peer takes without an answer
	unsent      []snapshotChunk // not sent yet
	buffers     [][]byte        // of read
}

type sentChunk struct {
	id        uint64
	responses chan mesh.Answer
}

// errEarlyResponse: the peer has answered the install before the sender was done.
var errEarlyResponse = errors.New("raftstore: the install request already has a response")

func (s *outgoingSnapshot) install(body []byte, resp *raft.InstallSnapshotResponse) error {
	var err error
	s.id, s.responses, err = s.request(kindSnapshot, len(body), func(b []byte) []byte { return append(b, body...) })
	if err != nil {
		return err
	}
	defer s.peer.Cancel(s.id)

	if err = s.queryPartialSize(); err == nil {
		err = s.sendChunks()
	}
	if err == nil { // again, because reading the state may have found more missing values
		err = s.transport.mesh.checkStateGuard(s.peer.ID())
	}
	if err == nil {
		err = s.finish()
	}
	if err != nil && !errors.Is(err, errEarlyResponse) {
		return err
	}

	a := <-s.responses
	if a.Err != nil {
		return a.Err
	}
	return decodeSnapshotReply(a.Payload, resp)
}

func (s *outgoingSnapshot) request(kind mesh.Kind, size int, encode func([]byte) []byte) (uint64, chan mesh.Answer, error) {
	answers := make(chan mesh.Answer, 1)
	id, err := s.transport.request(s.peer, mesh.Request{
		Kind: kind, Lane: mesh.Bulk, Timeout: snapshotStallTimeout, Size: size, Encode: encode,
	}, answers)
	return id, answers, err
}

// sendChunks sends the whole content, and waits until the peer has written it.
func (s *outgoingSnapshot) sendChunks() error {
	defer func() {
		for _, c := range s.inFlight {
			s.peer.Cancel(c.id)
		}
	}()

	hasUnsent := func() bool { return !s.eof || len(s.unsent) > 0 }
	// Fill the window of unacknowledged chunks, then wait for the oldest.
	for hasUnsent() || len(s.inFlight) > 0 {
		for hasUnsent() && len(s.inFlight) < s.transport.mesh.snapshots.pace.maxInFlight(s.maxInFlight) {
			if err := s.sendChunk(); err != nil {
				return err
			}
		}

		if len(s.inFlight) == 0 {
			return nil
		}
		if _, err := s.await(s.inFlight[0].responses); err != nil {
			return err
		}
		s.inFlight = s.inFlight[1:]
	}
	return nil
}

// sendChunk sends the next chunk, as soon as the installPacer allows it. It skips one that the peer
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
	case a := <-s.responses:
		return s.requeueResponse(a)
	case <-s.transport.abandoned:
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

	id, answers, err := s.request(kindSnapshotChunk, chunkHeaderLen+n, func(b []byte) []byte {
		b = binary.BigEndian.AppendUint64(b, s.id)
		b = binary.BigEndian.AppendUint64(b, s.offset)
		return append(b, p.data...)
	})
	if err != nil {
		return err
	}
	s.inFlight = append(s.inFlight, sentChunk{id, answers})
	return nil
}

// await waits for the answer to any frame but that of the install itself.
func (s *outgoingSnapshot) await(answers chan mesh.Answer) ([]byte, error) {
	stall := time.NewTimer(snapshotStallTimeout)
	defer stall.Stop()

	select {
	case a := <-answers:
		if a.Err == nil {
			return a.Payload, nil
		}
		stall.Reset(installResponseTimeout)
		select { // the peer may have answered the install before
		case installAnswer := <-s.responses:
			return nil, s.requeueResponse(installAnswer)
		case <-stall.C:
			return nil, a.Err
		}
	case a := <-s.responses:
		return nil, s.requeueResponse(a)
	case <-stall.C:
		return nil, errSnapshotStalled
	case <-s.transport.abandoned:
		return nil, errTransportClosed
	}
}

// requeueResponse puts the answer to the install back into its channel, where install reads it.
func (s *outgoingSnapshot) requeueResponse(a mesh.Answer) error {
	s.responses <- a
	return errEarlyResponse
}

// finish sends end frames until the install is answered. It fails if the peer stops answering them.
func (s *outgoingSnapshot) finish() error {
	timeout := snapshotFinishTimeout + wait.Reading(s.progress.total)
	for start := time.Now(); time.Since(start) < timeout; {
		id, answers, err := s.request(kindSnapshotEnd, endFrameLen, func(b []byte) []byte {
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
		case a := <-s.responses:
			return s.requeueResponse(a)
		case <-time.After(endFrameInterval):
		case <-s.transport.abandoned:
			return errTransportClosed
		}
	}
	return fmt.Errorf("no response from %v within %v of the last byte", s.peer, timeout)
}
