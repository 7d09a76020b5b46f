package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

type incomingSnapshot struct {
	peer    *mesh.Peer
	offer   mesh.Frame // the request
	req     *raft.InstallSnapshotRequest
	history termHistory     // of the snapshot's entries, as far as the sender knows it
	frames  chan mesh.Frame // the chunks and the first end frame
	ctx     context.Context
	cancel  context.CancelCauseFunc

	received atomic.Int64 // bytes written
	complete bool         // all chunks have arrived, so further end frames are only keep-alives; guarded by installer.mu
	swapping bool         // its swap has begun; written with installer.mu held
}

func (in *installer) report() *conclavepb.RaftInstall {
	r := &conclavepb.RaftInstall{Sending: len(in.node.snapshotSendSem) > 0}
	in.mu.Lock()
	defer in.mu.Unlock()
	if a := in.current; a != nil {
		r.ReceivingFrom = a.peer.String()
		r.ReceivingIndex = a.req.LastLogIndex
		r.ReceivingBytes = a.received.Load()
		r.TotalBytes = a.req.Size
	}
	return r
}

// Receiving reports whether this member receives or loads another one's state.
func (n *Node) Receiving() bool { return n.installs.report().ReceivingFrom != "" }

// receiveSnapshot passes a frame of an install to the installer. It does not block.
func (m *Mesh) receiveSnapshot(p *mesh.Peer, f mesh.Frame) {
	in := m.installer.Load()
	if in == nil || in.node.cfg.State == "" {
		p.Refuse(f, mesh.CodeNoHandler, "no snapshots are taken here")
		return
	}
	if f.Kind == kindSnapshot {
		in.receiveOffer(p, f)
		return
	}
	in.receivePiece(p, f)
}

// receiveOffer queues a request to install. It replaces one from the same or an earlier term,
// whose sender has given up or does not lead any more.
func (in *installer) receiveOffer(p *mesh.Peer, f mesh.Frame) {
	command, err := decodeRequest(f.Kind, f.Payload)
	req, ok := command.(*raft.InstallSnapshotRequest)
	history, historyErr := offeredHistory(f.Payload)
	if errors.Join(err, historyErr) != nil || !ok || req.Size < 0 {
		p.Refuse(f, mesh.CodeFailed, "malformed request for a snapshot")
		return
	}
	if string(req.ID) != memberText(p.ID()) {
		p.Refuse(f, mesh.CodeFailed, fmt.Sprintf("member %x speaks for %q", p.ID(), req.ID))
		return
	}

	a := &incomingSnapshot{peer: p, offer: f, req: req, history: history, frames: make(chan mesh.Frame, maxInFlightChunks+1)}
	a.ctx, a.cancel = context.WithCancelCause(in.node.ctx)

	in.mu.Lock()
	defer in.mu.Unlock()
	for _, existing := range []*incomingSnapshot{in.current, in.next} {
		if existing == nil {
			continue
		}
		if existing.peer.ID() == p.ID() && existing.offer.ID == f.ID { // the same frame again
			a.cancel(errNewerSnapshot)
			return
		}
		if existing.swapping || existing.req.Term > req.Term {
			a.cancel(errNewerSnapshot)
			p.Refuse(f, mesh.CodeBusy, "another snapshot is being installed")
			return
		}
	}

	if in.current != nil {
		in.current.cancel(errNewerSnapshot)
	}
	if old := in.next; old != nil {
		old.cancel(errNewerSnapshot)
		old.peer.Refuse(old.offer, mesh.CodeBusy, errNewerSnapshot.Error())
	}
	in.next = a
	wait.Signal(in.wake)
}

// receivePiece queues a chunk or an end frame. A sender has at most maxInFlightChunks chunks in progress.
func (in *installer) receivePiece(p *mesh.Peer, f mesh.Frame) {
	// Every piece begins with the 8-byte ID of its install.
	if len(f.Payload) < 8 || len(f.Payload) > chunkHeaderLen+chunkBytes {
		p.Refuse(f, mesh.CodeFailed, "malformed piece of a snapshot")
		return
	}

	in.mu.Lock()
	defer in.mu.Unlock()
	a := in.find(p.ID(), binary.BigEndian.Uint64(f.Payload))
	if a == nil {
		p.Refuse(f, mesh.CodeFailed, "no such snapshot is expected")
		return
	}
	if a.complete {
		if f.Kind == kindSnapshotEnd {
			p.TryRespond(f, nil)
		}
		return
	}

	select {
	case a.frames <- f:
	default:
		p.Refuse(f, mesh.CodeBusy, "too many chunks of a snapshot at once")
	}
}

// find returns the snapshot that a peer sends under an id, or nil. in.mu is held.
func (in *installer) find(peer, id uint64) *incomingSnapshot {
	for _, a := range []*incomingSnapshot{in.current, in.next} {
		if a == nil || a.ctx.Err() != nil { // none, or canceled
			continue
		}
		if a.peer.ID() == peer && a.offer.ID == id {
			return a
		}
	}
	return nil
}
