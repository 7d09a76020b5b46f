package raftstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// A member whose raft does not run pulls a state with these calls. Any member answers them.
const (
	// kindPullOpen opens a copy of the state file: pullRequest, answered by pullOffer.
	kindPullOpen mesh.Kind = 45
	// kindPullRead asks for the bytes at an offset of 8 bytes. The answer has the next bytes, none
	// at the end, followed by the CRC-32C of the copy up to there.
	kindPullRead mesh.Kind = 46
)

const (
	pullChunk = 1 << 20
	// pullIdleTimeout is how long a copy stays open for a member that does not read it.
	pullIdleTimeout = 30 * time.Second
	// pullCatchUpTimeout is how long a member waits for its state file to reach the requested index.
	pullCatchUpTimeout = 2 * time.Second
)

var errNoPull = errors.New("raftstore: no copy of the state is open at that offset")

type pullRequest struct {
	AtLeast uint64 `json:"at_least"`
}

type pullOffer struct {
	Index   uint64      `json:"index"`
	Term    uint64      `json:"term"`
	Size    int64       `json:"size"`
	History termHistory `json:"history"`
}

// pullServer are the copies that other members are reading, at most one for each.
type pullServer struct {
	node *Node
	mu   sync.Mutex
	open map[uint64]*pullSource
}

// pullSource is one open copy.
type pullSource struct {
	idle   *time.Timer
	cancel context.CancelFunc // closes content

	mu      sync.Mutex
	content io.ReadCloser // nil once it is closed
	offset  uint64
	sum     uint32
}

func (n *Node) registerPullHandlers() {
	p := &pullServer{node: n, open: map[uint64]*pullSource{}}
	n.cfg.Mesh.Handle(kindPullOpen, p.handleOpen)
	n.cfg.Mesh.Handle(kindPullRead, p.handleRead)
}

func (p *pullServer) handleOpen(ctx context.Context, from uint64, payload []byte) ([]byte, error) {
	var req pullRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}

	n := p.node
	p.replace(from, nil)
	if err := errors.Join(n.ctx.Err(), n.guard.err(), n.cfg.Machine.Halted()); err != nil {
		return nil, errors.New("this member is stopping, or needs a repair itself")
	}
	if err := n.awaitSynced(ctx, max(req.AtLeast, 1)); err != nil {
		return nil, err
	}
	if err := n.cfg.Mesh.checkStateGuard(from); err != nil {
		return nil, err
	}

	meta, content, err := n.snapshotStore(ctx.Done()).Open("")
	if err != nil {
		return nil, err
	}
	history, err := readHistory(n.logs, meta.Index)
	if err != nil {
		return nil, errors.Join(err, content.Close())
	}

	sourceCtx, cancel := context.WithCancel(n.ctx)
	source := &pullSource{content: content, cancel: cancel, idle: time.AfterFunc(pullIdleTimeout, cancel)}
	context.AfterFunc(sourceCtx, source.close)
	p.replace(from, source)

	n.cfg.Log.Info().Func(logging.Member("peer", from)).Uint64("index", meta.Index).Int64("bytes", meta.Size).
		Msg("sending the database to a member that is repairing its own")
	return json.Marshal(pullOffer{Index: meta.Index, Term: meta.Term, Size: meta.Size, History: history})
}

// awaitSynced waits briefly until the state file has an entry.
func (n *Node) awaitSynced(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, pullCatchUpTimeout)
	defer cancel()
	for {
		synced, _ := n.cfg.Machine.Synced().Position()
		if synced >= index {
			return nil
		}

		if n.cfg.BeginCommit != nil {
			n.cfg.BeginCommit()
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			return fmt.Errorf("its database is at index %d, not yet at %d", synced, index)
		}
	}
}

// replace closes a member's copy, and makes next, which may be nil, the open one.
func (p *pullServer) replace(member uint64, next *pullSource) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.open[member]; old != nil {
		old.cancel()
	}
	p.open[member] = next
}

func (p *pullServer) handleRead(_ context.Context, from uint64, payload []byte) ([]byte, error) {
	p.mu.Lock()
	s := p.open[from]
	p.mu.Unlock()
	if s == nil || len(payload) != 8 {
		return nil, errNoPull
	}
	answer, err := s.read(binary.BigEndian.Uint64(payload))
	if len(answer) == crc32.Size { // the end; reading the state may have found more missing values
		err = p.node.cfg.Mesh.checkStateGuard(from)
	}
	return answer, err
}

// read returns the answer to kindPullRead. It reports the end only after the Snapshot has ended without
// an error, because a Snapshot may find damage last.
func (s *pullSource) read(offset uint64) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.content == nil || offset != s.offset {
		return nil, errNoPull
	}

	s.idle.Stop()
	chunk, err := io.ReadAll(io.LimitReader(s.content, pullChunk))
	if err != nil || len(chunk) == 0 {
		s.cancel()
	}
	if err != nil {
		return nil, err
	}

	s.idle.Reset(pullIdleTimeout)
	s.offset += uint64(len(chunk))
	s.sum = crc32.Update(s.sum, castagnoli, chunk)
	return binary.BigEndian.AppendUint32(chunk, s.sum), nil
}

func (s *pullSource) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle.Stop()
	_ = s.content.Close() // it was only read
	s.content = nil
}
