package raftstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// simElection is etcd's usual election timeout, in the time of the bubble.
const simElection = time.Second

// simulation is one cluster under one schedule. It runs inside a bubble of testing/synctest,
// where time passes only while all goroutines wait.
type simulation struct {
	schedule  schedule
	net       *faultNet
	history   *history
	members   []*simMember
	noClients bool // no clients
	log       zerolog.Logger
	shutdowns sync.WaitGroup // goroutines that shut down crashed or stopped processes
	fatal     chan *simRun   // processes that have to end
	states    *simStates     // nil: the log is never truncated, and no snapshot is installed
	// onCrashPoint is called around each durable write of each process, if it is set.
	onCrashPoint atomic.Pointer[func(run *simRun, name string)]
}

// simMember is an id with a disk, and the running process, if there is one.
type simMember struct {
	id uint64

	mu      sync.Mutex
	disk    *simDisk // as the next process will find it, or as the running one sees it
	run     *simRun
	spare   bool // nobody has tried to add it yet
	removed bool
}

// simRun is one process of a member.
type simRun struct {
	sim      *simulation
	id       uint64
	disk     *simDisk
	node     *Node
	mesh     *Mesh
	down     func()
	machine  *simMachine
	crashed  atomic.Bool // it crashed, and nothing that it sends or does counts
	stopping atomic.Bool // its shutdown has begun
	serial   int
	// crashAfterInstallSteps is the highest number of install steps that end before the power fails.
	crashAfterInstallSteps atomic.Int64

	quit    context.CancelFunc
	clients sync.WaitGroup
}

func newSimulation(sch schedule, log zerolog.Logger) *simulation {
	s := &simulation{schedule: sch, net: newFaultNet(int64(sch.seed)), log: log, fatal: make(chan *simRun, 64)}
	s.history = newHistory(s)
	for id := range uint64(sch.members + sch.spares) {
		s.members = append(s.members, &simMember{
			id: id + 1, disk: newSimDisk(sch.seed<<8 + id), spare: id >= uint64(sch.members),
		})
	}
	if sch.installs {
		s.states = newSimStates()
		for _, m := range s.members {
			m.disk.files = s.states.directory()
		}
	}
	return s
}

func (s *simulation) member(id uint64) *simMember { return s.members[id-1] }

func (s *simulation) firstMembership() *conclavepb.Configuration {
	conf := &conclavepb.Configuration{}
	for _, m := range s.members[:s.schedule.members] {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: m.id, PeerUrls: []string{memURL(m.id)}})
	}
	return conf
}

// disks returns the disks as they would survive a crash, and runs returns the running processes.
func (s *simulation) disks() []*simDisk {
	var out []*simDisk
	for _, m := range s.members {
		m.mu.Lock()
		out = append(out, m.disk)
		m.mu.Unlock()
	}
	return out
}

func (s *simulation) runs() []*simRun {
	var out []*simRun
	for _, m := range s.members {
		m.mu.Lock()
		if m.run != nil {
			out = append(out, m.run)
		}
		m.mu.Unlock()
	}
	return out
}

// start runs a process on the member's disk, unless one runs.
func (s *simulation) start(id uint64) {
	m := s.member(id)
	m.mu.Lock() // the process of a removed member exits on its own
	idle := m.run == nil && !m.spare && !m.removed
	m.mu.Unlock()
	if !idle {
		return
	}

	m.disk.release() // nothing else can release the disk while start waits
	run := &simRun{sim: s, id: id, disk: m.disk, serial: int(simSerial.Add(1))}
	log := s.log.With().Uint64("member", id).Logger()
	if err := s.recoverInstall(m.disk, log); err != nil {
		s.history.fail("member %d does not recover: %v", id, err)
		return
	}

	run.machine = newSimMachine(run, m.disk.state)
	run.mesh, run.down = s.net.startProcess(id, log, run.hook(s.net.hook(id)))
	run.mesh.KnowRemoved(run.machine.removed)

	m.disk.mu.Lock()
	m.disk.onCrash = func() { s.crash(run, true) }
	m.disk.onPoint = run.crashPoint
	m.disk.mu.Unlock()

	recorded := m.disk.recordedCommit()
	node, err := s.open(run, log)
	if err == nil && !run.crashed.Load() {
		if run.machine.Applied() < recorded {
			s.history.fail("member %d serves what it has up to %d, and its log says that %d is committed", id, run.machine.Applied(), recorded)
		}
		if _, conf := node.Membership(); len(conf.Servers) == 0 { // it joins
			run.mesh.SetPeers(peerURLs(encodeConfiguration(s.committedMembership()), id))
		}
	}

	// A crash takes the same lock, so it finds either no node or one with all its clients.
	m.mu.Lock()
	crashed := run.crashed.Load()
	if err == nil && !crashed {
		run.node = node
		m.run = run
		run.startClients()
	}
	m.mu.Unlock()

	if err == nil && crashed {
		err = node.Close()
	}
	if err != nil || crashed {
		run.down()
		run.mesh.Close()
		if !run.crashed.Load() && !errors.Is(err, errSimDisk) {
			s.history.fail("member %d does not start: %v", id, err)
		}
	}
}

// startClients starts the goroutines that use a process.
func (r *simRun) startClients() {
	ctx, quit := context.WithCancel(context.Background())
	r.quit = quit
	r.clients.Go(func() { r.awaitRemoval(ctx) })
	if r.sim.noClients {
		return
	}
	if r.sim.states != nil {
		r.clients.Go(func() { r.commit(ctx) })
	}
	for w := range simWriters {
		r.clients.Go(func() { r.write(ctx, w) })
	}
	r.clients.Go(func() { r.read(ctx) })
}

var simSerial atomic.Int64

func (r *simRun) crashPoint(name string) {
	if reach := r.sim.onCrashPoint.Load(); reach != nil {
		(*reach)(r, name)
	}
}

func (s *simulation) open(run *simRun, log zerolog.Logger) (*Node, error) {
	reg := prometheus.NewRegistry()
	logs, err := wal.New(run.disk, wal.Options{Registry: reg, Logger: log})
	if err != nil {
		return nil, err
	}

	cfg := Config{
		Self: run.id, Mesh: run.mesh, Machine: run.machine,
		Bootstrap: s.firstMembership(), Join: run.id > uint64(s.schedule.members),
		OpenTerm:        func(term uint64) []byte { return fmt.Appendf(nil, "open %d by %d", term, run.id) },
		ElectionTimeout: simElection, RequestTimeout: 3 * time.Second,
		PreVote: true, Log: log, Registry: reg, logs: logs,
		CommitAwaited: func() bool { return run.id%3 == 0 }, // followers of both kinds
		Fatal: func(err error) {
			if errors.Is(err, ErrDiverged) && !run.crashed.Load() {
				s.history.fail("member %d: %w", run.id, err)
			}
			select {
			case s.fatal <- run:
			default:
			}
		},
	}

	if s.states != nil {
		cfg.State = run.disk.files.path()
		cfg.SnapshotCount = simTruncate
		cfg.SnapshotCatchUpEntries = simCatchUp
		cfg.afterStep = run.afterStep
	}
	return Open(cfg)
}

// crash ends a process immediately, and its unsynced writes are lost. After a loss of power the
// peers do not notice. Otherwise the kernel closes the connections.
func (s *simulation) crash(run *simRun, powerLoss bool) {
	if !s.detachDisk(run) {
		return
	}
	if powerLoss {
		s.net.powerOff(run.id)
	}
	run.down()
	s.shutdowns.Go(func() { s.terminate(run) })
}

// detachDisk takes the disk from a process, and reports whether the process still had it.
func (s *simulation) detachDisk(run *simRun) bool {
	m := s.member(run.id)
	m.mu.Lock()
	defer m.mu.Unlock()
	if run.crashed.Swap(true) {
		return false
	}
	m.disk = run.disk.crash()
	m.run = nil
	return true
}

// terminate ends the goroutines of a process.
func (s *simulation) terminate(run *simRun) {
	if run.node == nil {
		return // crashed while it was opened, and start ends it
	}
	run.disk.release()
	if run.stopping.Swap(true) {
		return // leave ends it
	}
	run.quit()
	_ = run.node.Close()
	run.mesh.Close()
	run.clients.Wait()
}

// awaitRemoval ends the process when it finds that its member was removed.
func (r *simRun) awaitRemoval(ctx context.Context) {
	select {
	case <-r.node.Gone():
	case <-ctx.Done():
		return
	}
	if serverOf(r.sim.committedMembership(), r.id) != nil && !r.crashed.Load() {
		r.sim.history.fail("member %d takes itself for removed, and is not", r.id)
	}

	m := r.sim.member(r.id)
	m.mu.Lock()
	m.removed = true
	m.mu.Unlock()
	r.sim.stop(r)
}

// stop shuts a process down gracefully. It does not wait, because a disk may hang.
func (s *simulation) stop(run *simRun) {
	if run.node != nil && !run.stopping.Swap(true) {
		s.shutdowns.Go(func() { s.shutdown(run) })
	}
}

// shutdown performs the graceful shutdown that stop begins.
func (s *simulation) shutdown(run *simRun) {
	m := s.member(run.id)
	run.quit()
	run.clients.Wait()
	err := run.node.Close()
	run.mesh.Close()
	run.down()

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run != run {
		return // it has crashed meanwhile
	}
	if err != nil && !errors.Is(err, errSimDisk) {
		s.history.fail("member %d stopped with: %v", run.id, err)
	}
	run.crashed.Store(true)
	m.run = nil
}

// hook sees all messages of the process, and drops those that it sends after its end.
func (r *simRun) hook(next mesh.Interceptor) mesh.Interceptor {
	return func(to uint64, raw []byte, inject func([]byte)) bool {
		if r.crashed.Load() {
			return false
		}
		if m := appendIn(raw); m != nil {
			r.sim.history.checkSentCommit(r, m)
		}
		return next(to, raw, inject)
	}
}

// appendIn returns the append or commit message in a frame, and nil for other frames.
func appendIn(raw []byte) *raft.AppendEntriesRequest {
	f, ok := mesh.Peek(raw)
	if !ok || (f.Kind != kindAppend && f.Kind != kindCommit) {
		return nil
	}
	m, err := decodeRequest(f.Kind, slices.Clone(f.Payload))
	if err != nil {
		return nil
	}
	request, _ := m.(*raft.AppendEntriesRequest)
	return request
}

// write proposes one value after the other while the process considers itself the leader.
func (r *simRun) write(ctx context.Context, writer int) {
	for k := 0; ctx.Err() == nil; k++ {
		lead, changed := r.node.Leadership()
		if lead.Leader != r.id {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}

		proposeCtx, cancel := context.WithTimeout(ctx, 2*simElection)
		value := fmt.Sprintf("%d/%d/%d/%d", r.id, r.serial, writer, k)
		err := r.node.Propose(proposeCtx, lead.Term, []byte(value))
		cancel()
		r.sim.history.recordProposal(r, value, errors.Is(err, ErrNotLeader), err)
		r.sim.pause(ctx, simWriters*simThink)
	}
}

// read reads again and again, regardless of the process's role.
func (r *simRun) read(ctx context.Context) {
	for ctx.Err() == nil {
		r.sim.pause(ctx, 4*simThink)
		floor := r.sim.history.beginRead()
		readCtx, cancel := context.WithTimeout(ctx, 3*simElection)
		if r.node.ReadIndex(readCtx) == nil {
			r.sim.history.endRead(r, floor, r.machine.Applied())
		}
		cancel()
	}
}

// Several clients write to each member at the same time, each about every half of simThink. So a
// leader that is cut off collects entries.
const (
	simThink   = 100 * time.Millisecond
	simWriters = 4
)

// pause sleeps for a random time below maxPause, or until ctx is done.
func (s *simulation) pause(ctx context.Context, maxPause time.Duration) {
	wait.For(ctx, time.Duration(rand.Int64N(int64(maxPause))))
}
