package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

var (
	// ErrNotLeader: this member does not lead the term; nothing was proposed.
	ErrNotLeader = errors.New("raftstore: not the leader of that term")
	// errUnknownOutcome: the proposal may or may not be committed. Once a command of a later
	// term is applied, its outcome is final.
	errUnknownOutcome = errors.New("raftstore: outcome of the proposal is unknown")
	// errTooLarge: the proposal exceeds maxEntry; nothing was proposed.
	errTooLarge = mesh.ErrTooLarge
	// errStopped: the node is closed.
	errStopped = errors.New("raftstore: node is stopped")
)

// Limits of raft's own batching. Each entry is already a batch of requests, so a few of them
// can fill a message. The transport adds more if they are small (extendAppend).
const (
	maxAppendEntries = 16
	// minCommitTimeout is the least commit timeout. Followers normally learn of commits by
	// pushes. The timeout is only for lost pushes, so a shorter one would waste
	// messages to idle followers.
	minCommitTimeout = 50 * time.Millisecond
)

// commitTimeout returns raft's CommitTimeout. Without new entries, raft sends each follower a message at
// random intervals between that time and twice that time.
func commitTimeout(election time.Duration) time.Duration {
	return max(election/4, minCommitTimeout)
}

// maxEntry is the size of the largest proposal in bytes. Entries in the log and frames between
// members are limited to 64 MiB.
const maxEntry = 62 << 20

// DefaultSlowApply is the default of Config.SlowApply, the same as in etcd.
const DefaultSlowApply = 100 * time.Millisecond

// Config configures a Node.
type Config struct {
	// Dir is the directory of the log. It is created if needed.
	Dir string
	// Owner identifies the data directory of the Machine. Open records it in the log, and refuses the log of another one.
	Owner string
	// NewLog says that a log with entries but without an owner is not this member's either.
	NewLog bool
	// Self is this member's id.
	Self uint64
	// Mesh carries all messages; the Node installs its handlers on it.
	Mesh *Mesh
	// Machine is the replicated state, already opened.
	Machine Machine
	// Bootstrap is the first membership, written only to an empty log.
	Bootstrap *conclavepb.Configuration
	// Join says that this member was added to a running cluster. Then the leader fills an empty
	// log, and Bootstrap is not used. The Mesh must know the peers already. It uses them until
	// the log has a membership with this member.
	Join bool
	// OpenTerm makes the command that opens a leader's term.
	OpenTerm func(term uint64) []byte
	// ElectionTimeout bounds how long a cluster waits for a silent leader before it elects
	// another one. A follower starts an election after half to all of it. Slow disks and links
	// extend it; see timeoutsFor.
	ElectionTimeout time.Duration
	// RequestTimeout bounds one round of confirming reads.
	RequestTimeout time.Duration
	// KubernetesNode is part of this member's report.
	KubernetesNode string
	// Zone and LeaderPriority are part of this member's Progress and its report.
	Zone           string
	LeaderPriority int64
	// PreVote enables Raft's pre-vote phase.
	PreVote bool
	// State is the path of the Machine's state file. A snapshot from the leader is staged beside
	// it. If State is empty, this member accepts no snapshots.
	State string
	// SnapshotCount is how many new entries the state file must have since the last truncation
	// of the log before the next one. Zero keeps the whole log.
	SnapshotCount uint64
	// SnapshotCatchUpEntries is how many entries stay in the log for members that are a little
	// behind, up to 64 MiB.
	SnapshotCatchUpEntries uint64
	// Retain returns the index of the first entry that a reader of AppliedEntry still needs, 0 for
	// none. The log keeps up to 512 MiB for it. May be nil.
	Retain func() uint64
	// CommitAwaited reports whether this member has clients that should see a commit at once, such
	// as a write or a watch. If it has none, the leader may send the commit index with its next append, up to
	// 10 ms later. Linearizable reads never wait for that. It must not block. Nil means always.
	CommitAwaited func() bool
	// BeginCommit asks the owner of the Machine to write the state file now, because another member waits for
	// a copy. It must not block. May be nil.
	BeginCommit func()
	// SlowApply is how long applying a group of entries may take. A longer time is counted and
	// logged. Zero means DefaultSlowApply.
	SlowApply time.Duration
	// Applied is called with the time that it took to apply a group of entries, on the goroutine
	// that applies. May be nil.
	Applied func(took time.Duration)
	// Fatal is called when the process must exit, because the log cannot be written, has
	// diverged (ErrDiverged), or raft cannot continue. It must not block. May be nil.
	Fatal    func(error)
	Log      zerolog.Logger
	Registry prometheus.Registerer

	logs      *wal.Log          // instead of the one in Dir; for tests
	afterStep func(name string) // called after each step of an install; for tests
	// truncateInterval and holdGracePeriod replace the constants of these names in tests.
	truncateInterval, holdGracePeriod time.Duration
}

// Node is one member of a raft cluster.
type Node struct {
	cfg      Config
	logs     *wal.Log
	leaders  *leadership
	members  *membership
	reads    *readRounds
	metrics  *nodeMetrics
	guard    *commitGuard
	openTerm atomic.Uint64 // newest term that this member has opened as the leader
	// confirmFirst selects the voter that confirmLeadership asks first.
	confirmFirst atomic.Uint64
	confirmTimer wait.SharedTimer

	newestRevocation atomic.Uint64 // no later entry of the log revokes anything; see RevokedAfter

	hungFor      atomic.Int64               // see Hung
	resignedTerm atomic.Uint64              // the last term in which this member has resigned
	resigned     atomic.Pointer[Leadership] // the last other leader that has resigned; see leaderLoss

	// restartSem is a semaphore of size 1. It is held while one instance of raft replaces another.
	restartSem chan struct{}
	current    atomic.Pointer[instance]
	transfer   transferWatch
	space      spaceWatch // see Full
	deniedVote atomic.Pointer[deniedVote]
	// stateSpace watches the state file's disk, if that is not the log's.
	stateSpace      *wal.Space
	installs        *installer
	snapshotSendSem chan struct{} // with room for one; full while an install is being sent
	holds           *logHolds

	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	closeErr  error // the result of the first Close
}

// Open opens the log, applies its entries to the Machine up to the highest recorded commit
// index, and starts raft. It returns ErrDiverged for a log that was found to have diverged.
func Open(cfg Config) (*Node, error) {
	prom.Register[prometheus.Collector](cfg.Registry, raftMetrics())
	logs := cfg.logs
	if logs == nil {
		var err error
		if logs, err = wal.Open(cfg.Dir, wal.Options{Registry: cfg.Registry, Logger: cfg.Log}); err != nil {
			return nil, err
		}
	}
	logs.WriteBehind(cfg.Fatal)

	n, err := open(cfg, logs)
	if err == nil {
		return n, nil
	}

	closeErr := logs.Close()
	if closeErr != nil && closeErr.Error() == err.Error() { // a log that has failed keeps returning that failure
		return nil, err
	}
	return nil, errors.Join(err, closeErr)
}

func open(cfg Config, logs *wal.Log) (*Node, error) {
	if err := claimLog(cfg, logs); err != nil {
		return nil, err
	}
	if err := bootstrap(logs, cfg.Machine, cfg.Bootstrap, cfg.Join); err != nil {
		return nil, err
	}
	if err := checkStoredTerm(logs); err != nil {
		return nil, err
	}

	n := &Node{
		cfg: cfg, logs: logs, members: newMembership(cfg.Self, cfg.Machine),
		restartSem: make(chan struct{}, 1), snapshotSendSem: make(chan struct{}, 1), metrics: newNodeMetrics(&cfg),
		holds: newLogHolds(cmp.Or(cfg.holdGracePeriod, holdGracePeriod)),
	}
	if err := replay(cfg.Machine, logs, n.members.commit, cfg.Log); err != nil {
		return nil, err
	}
	if err := n.failIfDiverged(); err != nil {
		return nil, err
	}

	n.guard = &commitGuard{node: n}
	n.space.due = make(chan struct{}, 1)
	n.watchStateDisk()
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.reads = newReadRounds(n)
	n.leaders = newLeadership(n)
	cfg.Mesh.Watch(n.mayLead)
	if err := n.start(); err != nil {
		n.cancel()
		return nil, err
	}

	n.registerHandlers() // peers are already connected, and may call immediately
	n.setMeshPeers(n.configuration())
	n.installs = newInstaller(n)
	for _, run := range []func(){
		n.leaders.run, n.startFirstElection, n.monitorLeaderLoss, n.monitorExclusion, n.promotePendingLoop, n.monitorRemoval,
		n.adaptTimeoutsLoop, n.monitorDelivery, n.monitorDisk, n.monitorSpace, n.installs.run, n.truncateLog,
	} {
		n.wg.Go(run)
	}
	return n, nil
}

// Propose proposes data as an entry of the given term, and waits until this member's Machine has
// applied it. After ErrNotLeader and errTooLarge it was definitely not proposed. If ctx ends
// before raft accepts the entry, the error is ErrNotLeader too. After any other error the
// outcome is unknown.
func (n *Node) Propose(ctx context.Context, term uint64, data []byte) error {
	if len(data) > maxEntry {
		return errTooLarge
	}
	r := n.raft()
	if r.State() != raft.Leader || r.CurrentTerm() != term {
		return ErrNotLeader
	}

	timeout := n.cfg.ElectionTimeout // how long the library may wait for room in its queue
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	if timeout <= 0 || ctx.Err() != nil { // without a positive time the library waits forever
		return ErrNotLeader
	}

	began := time.Now()
	future := r.ApplyLog(raft.Log{
		Data:       data,
		Extensions: wal.RecordCommit(n.CommitIndex()),
	}, timeout)
	err := r.awaitFuture(ctx, future)
	n.cfg.Mesh.snapshots.pace.recordWrite(began)
	n.checkStuckTransfer(err)
	if err == nil && n.cfg.Machine.Applied() < future.Index() {
		return fmt.Errorf("%w: %w", errUnknownOutcome, errStopped) // raft was stopped before it was applied
	}
	return proposalError(err)
}

// proposalError returns ErrNotLeader for errors after which nothing was proposed, and
// errUnknownOutcome for all others.
func proposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ErrNotLeader
	default:
		return fmt.Errorf("%w: %w", errUnknownOutcome, err)
	}
}

// CommitIndex returns the highest index that is committed and, on this member, durable. No
// message goes beyond it: see wal.Log.
func (n *Node) CommitIndex() uint64 { return min(n.raft().CommitIndex(), n.logs.Durable()) }

// Term returns the newest term that this member has seen.
func (n *Node) Term() uint64 { return n.raft().CurrentTerm() }

// LastIndex returns the index of the last entry in this member's log.
func (n *Node) LastIndex() uint64 { return n.raft().LastIndex() }

// Stuck returns how long the write to the log in progress has taken so far, 0 if there is none.
func (n *Node) Stuck() time.Duration { return n.logs.Stuck() }

// DiskSpeed describes the latest syncs of the log.
func (n *Node) DiskSpeed() wal.Speed { return n.logs.Speed() }

// Close transfers leadership if this member leads and another one can take over. Then it stops
// raft and closes the log. It returns when all goroutines have ended. Further calls return the
// same result.
func (n *Node) Close() error {
	n.closeOnce.Do(func() { n.closeErr = n.close() })
	return n.closeErr
}

func (n *Node) close() error {
	if err := n.transferLeadership(); err != nil {
		n.cfg.Log.Warn().Err(err).Msg("failed to transfer leadership before shutdown")
	}

	n.cancel()
	n.wg.Wait()
	n.restartSem <- struct{}{}
	defer func() { <-n.restartSem }()
	err := n.raft().stop()
	n.leaders.opening.Wait()
	n.reads.stop()

	if d := n.guard.diverged.Load(); d != nil {
		err = errors.Join(err, n.applyUpTo(d.Committed))
	}
	return errors.Join(err, n.logs.Close())
}
