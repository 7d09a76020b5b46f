package raftstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/mesh"
)

// errHeldBack: this member's watchdog holds back messages of leaders and candidates at present.
// Nothing was sent.
var errHeldBack = errors.New("raftstore: the disk watchdog is blocking leader and candidate messages")

// Mesh is a mesh.Mesh that also carries raft's messages. It outlives the instances of raft,
// which an install ends and starts again.
type Mesh struct {
	*mesh.Mesh
	cfg        mesh.Config
	transport  atomic.Pointer[Transport]                           // of the running instance; nil: raft does not run
	installer  atomic.Pointer[installer]                           // nil: no snapshots are received
	alive      atomic.Pointer[func() bool]                         // see Watch; nil: always
	stateGuard atomic.Pointer[func(context.Context, uint64) error] // see GuardState; nil: always
	snapshots  *snapshotTraffic
	heldBack   prometheus.Counter
}

// NewMesh makes a mesh without peers or listeners. It sets cfg.Frames.
func NewMesh(cfg mesh.Config) *Mesh {
	m := &Mesh{
		cfg:       cfg,
		snapshots: newSnapshotTraffic(cfg.Registry),
		heldBack: prom.Register(cfg.Registry, prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "etcd", Subsystem: "server", Name: "heartbeat_send_failures_total",
			Help: "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
		})),
	}
	m.cfg.Frames = m.receive
	m.Mesh = mesh.New(m.cfg)
	return m
}

// GuardState sets the function that decides whether this member's state may replace that of a peer. It is
// called before a state is sent, and again before the peer may use it.
func (m *Mesh) GuardState(mayShare func(ctx context.Context, peer uint64) error) {
	m.stateGuard.Store(&mayShare)
}

// stateGuardTimeout bounds a call of the function of GuardState.
const stateGuardTimeout = 10 * time.Second

func (m *Mesh) checkStateGuard(peer uint64) error {
	mayShare := m.stateGuard.Load()
	if mayShare == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), stateGuardTimeout)
	defer cancel()
	return (*mayShare)(ctx, peer)
}

// receive passes a frame on to the installer or to raft. It does not block.
func (m *Mesh) receive(from *mesh.Peer, f mesh.Frame) {
	switch f.Kind {
	case kindSnapshot, kindSnapshotChunk, kindSnapshotEnd, kindSnapshotCompare:
		m.receiveSnapshot(from, f)
	default:
		m.receiveRaft(from, f)
	}
}

// Watch sets a watchdog. The mesh calls alive before each message of a leader or candidate:
// appends, heartbeats, commit indexes, snapshots, and requests for votes. While alive returns
// false, none of them is sent, and the other members elect a leader that works. Answers and the
// calls of Mesh.Call are always sent. alive must not block. Watch may be called at any time. nil
// removes the watchdog.
func (m *Mesh) Watch(alive func() bool) {
	if alive == nil {
		m.alive.Store(nil)
		return
	}
	m.alive.Store(&alive)
}

// maySend returns errHeldBack if the watchdog blocks a raft message. TimeoutNow is exempt, so that a stalled leader
// can still transfer leadership.
func (m *Mesh) maySend(kind mesh.Kind) error {
	alive := m.alive.Load()
	if alive == nil || kind == kindTimeoutNow || (*alive)() {
		return nil
	}
	if kind == kindAppend {
		m.heldBack.Inc()
	}
	return errHeldBack
}
