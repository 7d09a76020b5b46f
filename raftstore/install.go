package raftstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// drainDelay is how long a replaced state file stays open for reads in progress.
const drainDelay = 10 * time.Second

var (
	errNewerSnapshot    = errors.New("raftstore: a newer snapshot came")
	errPositionMismatch = errors.New("raftstore: received state file is at another position than was said")
)

// installer receives snapshots of the leader's state. It does not use raft's own install, which
// blocks raft's main loop, and which writes metadata and content separately, so that a crash
// between the two loses the state. One goroutine receives one snapshot at a time, in these
// phases:
//
//	stage   write the content to a file beside the state file, sync and check it
//	prepare load the file into the Machine, while the old state still serves reads
//	swap    stop raft and replace the state, in the steps of swap.steps
//
// Until the intent is written the old state is complete. A crash then leaves at most a staged file, from
// which the next install resumes. After that, Recover finishes the install, unless the staged file was
// damaged on disk.
type installer struct {
	node  *Node
	log   zerolog.Logger
	wake  chan struct{} // capacity 1; signals that a snapshot waits in next
	count prometheus.Gauge
	// drained is closed when no replaced file is open. Only run's goroutine uses it.
	drained chan struct{}

	mu            sync.Mutex
	current, next *incomingSnapshot
}

func newInstaller(n *Node) *installer {
	in := &installer{
		node:    n,
		log:     n.cfg.Log,
		wake:    make(chan struct{}, 1),
		drained: closedChan,
		count: prom.Register(n.cfg.Registry, prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "etcd", Subsystem: "server", Name: "snapshot_apply_in_progress_total",
			Help: "1 if this member is installing a snapshot.",
		})),
	}
	n.cfg.Mesh.installer.Store(in)
	return in
}

// run receives one snapshot after the other until the node stops.
func (in *installer) run() {
	defer in.node.cfg.Mesh.installer.CompareAndSwap(in, nil)
	partialFileExpiry := time.NewTimer(partialFileTTL)
	defer partialFileExpiry.Stop()

	for {
		select {
		case <-in.wake:
			if snapshot := in.startNext(); snapshot != nil {
				in.serve(snapshot)
			}
			partialFileExpiry.Reset(partialFileTTL)
		case <-partialFileExpiry.C:
			in.removePartialFile()
		case <-in.node.ctx.Done():
			return
		}
	}
}

// startNext makes the next snapshot the current one. It returns nil if there is none.
func (in *installer) startNext() *incomingSnapshot {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.current, in.next = in.next, nil
	return in.current
}

// serve receives one snapshot and answers its sender.
func (in *installer) serve(snapshot *incomingSnapshot) {
	in.count.Set(1)
	defer in.count.Set(0)

	resp, err := in.receive(snapshot)
	in.mu.Lock()
	in.current = nil
	in.mu.Unlock()
	snapshot.cancel(errNewerSnapshot)

	if err != nil {
		in.log.Warn().Err(err).Func(logging.Member("peer", snapshot.peer.ID())).Uint64("index", snapshot.req.LastLogIndex).Msg("failed to install snapshot")
		if errors.Is(err, ErrDiverged) {
			err = ErrDiverged // the remedy is for this member's operator, not for the leader's log
		}
		snapshot.peer.Respond(snapshot.offer.ID, nil, err)
		return
	}

	payload, err := encodeReply(nil, resp)
	snapshot.peer.Respond(snapshot.offer.ID, payload, err)
}

// receive runs a whole install. It returns the answer for the sender, or an error after which
// the sender may try again.
func (in *installer) receive(snapshot *incomingSnapshot) (resp *raft.InstallSnapshotResponse, err error) {
	if err := in.node.guard.checkSnapshot(snapshot.req, snapshot.history); err != nil {
		return nil, err
	}
	if resp := in.responseIfSkipped(snapshot.req); resp != nil {
		if resp.Success {
			err = durable.Remove(in.node.cfg.State + stagedSuffix) // a partial download is no longer needed
		}
		return resp, err
	}

	staged, err := in.stage(snapshot)
	if staged != nil {
		defer func() {
			// Keep the staged file if swap has taken it over, or if a later attempt can resume from it.
			if !snapshot.swapping && !canResume(snapshot, err) {
				err = errors.Join(err, durable.Remove(staged.path))
			}
		}()
	}
	if err != nil {
		return nil, err
	}

	select { // one replaced file at a time
	case <-in.drained:
	case <-snapshot.ctx.Done():
		return nil, context.Cause(snapshot.ctx)
	}

	start := time.Now()
	prepared, err := in.prepare(snapshot.req, staged)
	if err != nil {
		return nil, err
	}
	in.log.Info().Dur("took", time.Since(start)).Uint64("index", snapshot.req.LastLogIndex).Msg("loaded the received snapshot")
	return in.swap(snapshot, staged, prepared)
}

// prepare loads the staged file, and checks that it is at the position that the sender announced.
func (in *installer) prepare(req *raft.InstallSnapshotRequest, staged *stagedFile) (Prepared, error) {
	prepared, err := in.node.cfg.Machine.Prepare(staged.path)
	if err != nil {
		return nil, fmt.Errorf("load the received state: %w", err)
	}
	index, term := prepared.Position()
	if index != req.LastLogIndex || term != req.LastLogTerm {
		return nil, errors.Join(fmt.Errorf("%w: index %d of term %d, not %d of term %d",
			errPositionMismatch, index, term, req.LastLogIndex, req.LastLogTerm), prepared.Close())
	}
	return prepared, nil
}

// responseIfSkipped returns the answer to a snapshot that this member does not install, or
// nil if it must install it. It refuses a snapshot from an old term. It accepts one without
// installing it if this member has applied as much, or has the snapshot's last entry in its log.
// Then the log stays (section 7 of the Raft paper), because later entries may have been
// acknowledged.
func (in *installer) responseIfSkipped(req *raft.InstallSnapshotRequest) *raft.InstallSnapshotResponse {
	n := in.node
	term := n.Term()
	if req.Term < term {
		in.log.Info().Uint64("term", req.Term).Uint64("current-term", term).Msg("rejected a snapshot from an earlier term")
		return &raft.InstallSnapshotResponse{Term: term}
	}

	n.raft().transport.commits.advanceTerm(req.Term)
	success := &raft.InstallSnapshotResponse{Term: req.Term, Success: true}
	var entry raft.Log
	if req.LastLogIndex <= n.cfg.Machine.Applied() {
		return success
	}
	if n.logs.GetLog(req.LastLogIndex, &entry) != nil || entry.Term != req.LastLogTerm {
		return nil
	}
	if n.logs.AwaitDurable(req.LastLogIndex, n.ctx.Done()) != nil {
		return nil // the process is ending
	}
	return success
}

// swap replaces the state by the staged file, unless the snapshot is not needed any more.
func (in *installer) swap(snapshot *incomingSnapshot, staged *stagedFile, prepared Prepared) (*raft.InstallSnapshotResponse, error) {
	in.mu.Lock()
	if snapshot.ctx.Err() != nil {
		in.mu.Unlock()
		return nil, errors.Join(context.Cause(snapshot.ctx), prepared.Close())
	}
	snapshot.swapping = true // nothing replaces it any more
	in.mu.Unlock()

	s := &swap{
		state: in.node.cfg.State, log: in.node.logs, prepared: prepared, term: snapshot.req.Term,
		intent: intent{Index: snapshot.req.LastLogIndex, Term: snapshot.req.LastLogTerm, Size: staged.size, Sum: staged.sum},
	}

	var resp *raft.InstallSnapshotResponse
	var abortErr error // abandons the install without failing the restart
	err := in.node.restart(fmt.Sprintf("installing the state at index %d", s.intent.Index), func() error {
		// Raft is stopped now. Repeat the checks, because the term and the log may have changed during the transfer.
		if abortErr = in.node.guard.checkSnapshot(snapshot.req, snapshot.history); abortErr != nil {
			return nil
		}
		if resp = in.responseIfSkipped(snapshot.req); resp != nil {
			return nil
		}

		if abortErr = runSteps(s.prepareSteps(), in.node.cfg.afterStep); abortErr != nil {
			return s.rollback()
		}
		if err := runSteps(s.steps(), in.node.cfg.afterStep); err != nil {
			return err
		}
		return storeHistory(in.node.logs, s.intent.Index, snapshot.history)
	})

	if s.drain == nil { // nothing was swapped
		err = errors.Join(err, abortErr, prepared.Close())
		if !s.intentWritten {
			err = errors.Join(err, durable.Remove(staged.path))
		}
		return resp, err
	}

	in.closeReplaced(s.drain)
	if err != nil {
		return nil, err
	}
	in.log.Info().Uint64("index", s.intent.Index).Uint64("term", s.intent.Term).Msg("installed a snapshot from the leader")
	return &raft.InstallSnapshotResponse{Term: snapshot.req.Term, Success: true}, nil
}

// closeReplaced closes the replaced file after drainDelay, on a goroutine of the node.
func (in *installer) closeReplaced(drain func() error) {
	drained := make(chan struct{})
	in.drained = drained
	in.node.wg.Go(func() {
		defer close(drained)
		wait.For(in.node.ctx, drainDelay)
		if err := drain(); err != nil {
			in.log.Warn().Err(err).Msg("failed to close the replaced database file")
		}
	})
}
