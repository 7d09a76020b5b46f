package raftstore

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// instance is one run of raft over the node's log and Machine. An install, or a transfer of
// leadership that got stuck, ends the instance and starts the next one.
type instance struct {
	*raft.Raft
	transport *Transport
	observer  *raft.Observer
	quit      chan struct{}   // closed before raft is stopped
	ctx       context.Context // canceled when raft has stopped
	cancel    context.CancelFunc
	stopOnce  sync.Once
	stopErr   error // the result of the first stop

	// voteRequest is the last request for a vote that raft has begun to handle. Only its main loop uses it.
	voteRequest raft.RequestVoteRequest
}

// start starts the next instance with the log and the Machine as they are.
func (n *Node) start() error {
	in := &instance{transport: n.cfg.Mesh.Transport(localReplica{n.logs, n}), quit: make(chan struct{})}
	in.transport.node = n
	in.transport.guard = n.guard
	in.transport.commitAwaited = n.cfg.CommitAwaited
	in.ctx, in.cancel = context.WithCancel(context.Background())

	fsm := &applier{
		machine:      n.cfg.Machine,
		awaitDurable: func(index uint64) error { return n.logs.AwaitDurable(index, in.quit) },
		onCommit:     n.onCommit,
		onMembership: n.onMembership,
		metrics:      n.metrics,
		log:          n.cfg.Log,
	}
	r, err := n.newRaft(in, fsm)
	if err != nil {
		in.cancel()
		return fmt.Errorf("start raft: %w", err)
	}
	in.Raft = r

	in.observer = raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if request, ok := o.Data.(raft.RequestVoteRequest); ok {
			in.voteRequest = request
		}
		return n.leaders.observe(o)
	})
	r.RegisterObserver(in.observer)

	n.current.Store(in)
	in.transport.serve()
	n.leaders.wake()
	return nil
}

// stop ends raft. The instance still returns its last term and leader. After a failed restart,
// Node.Close stops the same instance again, so stop may be called twice.
func (in *instance) stop() error {
	in.stopOnce.Do(func() {
		in.DeregisterObserver(in.observer)
		close(in.quit)
		shutdown := in.Shutdown()
		in.transport.abandon()
		in.stopErr = shutdown.Error()
		in.cancel()
	})
	return in.stopErr
}

// localReplica is the node as its transport sees it.
type localReplica struct {
	*wal.Log
	node *Node
}

// Term returns the newest term that this member has seen.
func (l localReplica) Term() uint64 {
	if r := l.node.raft(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

// SilentLeader returns the leader that raft still follows although it has been silent for the shortest
// election timeout, or "". A candidate may have such a leader too: after standForElection it stays a
// candidate even if it hears from a leader of the same term, and no timer of raft makes a candidate forget
// its leader.
func (l localReplica) SilentLeader() raft.ServerAddress {
	r := l.node.raft()
	if r == nil || r.State() == raft.Leader || time.Since(r.LastContact()) < r.transport.timeouts().silence {
		return ""
	}
	leader, _ := r.LeaderWithID()
	return leader
}

// Voter returns preferred if it is a voter in the newest membership, otherwise any other voter.
func (l localReplica) Voter(preferred string) string {
	r := l.node.raft()
	if r == nil {
		return ""
	}
	voter := ""
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voter = string(s.ID); voter == preferred {
			break
		}
	}
	return voter
}

// raft returns the instance that is running, or the last one.
func (n *Node) raft() *instance { return n.current.Load() }

// restart stops raft, calls between, which may be nil, and starts raft again. No entry is
// applied during between. An error is fatal: raft stays stopped.
func (n *Node) restart(reason string, between func() error) error {
	select {
	case n.restartSem <- struct{}{}:
		defer func() { <-n.restartSem }()
	case <-n.ctx.Done():
		return errStopped
	}
	if n.ctx.Err() != nil {
		return errStopped
	}

	n.cfg.Log.Info().Str("reason", reason).Msg("restarting raft")
	err := n.raft().stop()
	n.guard.floor.Store(n.guard.index())
	if err == nil && between != nil {
		err = between()
	}
	if err == nil {
		err = n.start()
	}
	if err != nil {
		err = fmt.Errorf("restart raft (%s): %w", reason, err)
		if n.cfg.Fatal != nil {
			n.cfg.Fatal(err)
		}
		return err
	}

	applied, _ := n.Membership()
	if index, conf := n.cfg.Machine.Synced().Membership(); index > applied {
		n.members.commit(index, conf) // of an installed state
	}
	n.setMeshPeers(n.configuration())
	n.reads.notifyApplied(n.cfg.Machine.Applied())
	return nil
}

// configuration returns the newest membership in raft's form, committed or not.
func (n *Node) configuration() raft.Configuration {
	return n.raft().GetConfiguration().Configuration()
}

func (n *Node) raftConfig() *raft.Config {
	return &raft.Config{
		ProtocolVersion:          raft.ProtocolVersionMax,
		LocalID:                  serverID(n.cfg.Self),
		HeartbeatTimeout:         n.cfg.ElectionTimeout / 2,
		LeaderLeaseTimeout:       n.cfg.ElectionTimeout / 2,
		ElectionTimeout:          n.cfg.ElectionTimeout,
		CommitTimeout:            commitTimeout(n.cfg.ElectionTimeout),
		MaxAppendEntries:         maxAppendEntries,
		BatchApplyCh:             true,
		TrailingLogs:             math.MaxUint64,
		SnapshotInterval:         24 * time.Hour,
		SnapshotThreshold:        math.MaxUint64,
		NoSnapshotRestoreOnStart: true,
		PreVoteDisabled:          !n.cfg.PreVote,
		NoLegacyTelemetry:        true,
		Logger:                   newRaftLogger(n.cfg.Log, "raft"),
	}
}

// onCommit runs on raft's apply goroutine after each batch of entries is published.
func (n *Node) onCommit(index uint64) {
	n.cfg.Mesh.pushCommit(index)
	n.reads.notifyApplied(index)
}

// onMembership runs on raft's apply goroutine when a membership is applied.
func (n *Node) onMembership(index uint64, conf *conclavepb.Configuration) {
	n.members.commit(index, conf)
	n.setMeshPeers(encodeConfiguration(conf))
}

// setMeshPeers tells the mesh which peers to dial. It ignores a membership without this member.
// Such a membership is from before this member was added, which happens while a joining member
// replays the log, or it is the one that removed this member.
func (n *Node) setMeshPeers(conf raft.Configuration) {
	for _, s := range conf.Servers {
		if s.ID == serverID(n.cfg.Self) {
			n.cfg.Mesh.SetPeers(peerURLs(conf, n.cfg.Self))
			return
		}
	}
}
