package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/join"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// An attempt is one start of a member within Run: it decides what to do, opens everything, serves, and
// closes everything. Each part has its own state. The mover, the restorer and the backups are given what they
// use; the other parts reach it through the attempt.
type attempt struct {
	process   *Daemon
	prev      handover
	host      *host.Host
	log       zerolog.Logger
	registry  *prometheus.Registry
	status    *startStatus // what the start waits for
	notices   notice.Board
	startedAt time.Time

	ctx         context.Context // canceled when the attempt ends
	wg          sync.WaitGroup
	ready       chan struct{} // closed once clients are served
	originKnown chan struct{} // closed after ready, once the cluster has this host's record of its origin, if any
	fatal       chan error    // gets the first error that ends the attempt
	closer

	// The decision, and what follows from it.
	step       join.Outcome
	candidate  *join.Candidate // nil if the member is resumed
	ranBefore  bool            // an earlier process has run as this member
	firstState host.FirstState

	// Opened by the steps of start, in this order.
	discovered    *peerlist.Watcher // nil unless config.UsesConsent
	peers         []net.Listener
	clients       *listener.Listeners
	dns           *dnssrv.Server // nil: DNS is not served
	mesh          *raftstore.Mesh
	machine       *fsm.Machine
	openedMachine atomic.Pointer[fsm.Machine] // machine, once it is open
	member        *member.Member
	node          *raftstore.Node
	running       atomic.Pointer[member.Member] // member, once it has started
	audit         *audit.Log                    // nil: there is none
	server        *api.Server

	security   *security
	gate       *peerGate
	urlUpdater *peerURLUpdater
	watcher    *watcher
	reporter   *reporter
	restorer   *restorer
	repairer   *repairer
	backups    *backups
}

// A handover carries state from one attempt to the next.
type handover struct {
	// refusal is why the other hosts refused to form or restore the cluster of plan.
	refusal error
	plan    bootstrap.Plan
	// refusedID is the ID under which the cluster refused a member that had never voted, or that of a member
	// that was rolled back. The next attempt only joins, and under another ID.
	refusedID     uint64
	damage        *damage // what the next attempt must repair
	unappliedFrom uint64  // see repairer.unseen
}

// errRestart ends an attempt after which the evidence has changed, such as by a restore or a repair.
var errRestart = errors.New("starting again")

func isRestart(err error) bool {
	return errors.Is(err, errRestart) || errors.Is(err, join.ErrPlanChanged) || errors.Is(err, join.ErrRequestWithdrawn)
}

func newAttempt(process *Daemon, h *host.Host, from handover) *attempt {
	a := &attempt{
		process: process, prev: from, host: h, log: h.Log, registry: prometheus.NewRegistry(), status: newStartStatus(),
		ready: make(chan struct{}), originKnown: make(chan struct{}), fatal: make(chan error, 1), startedAt: time.Now(),
	}
	a.stepTimeout = stepTimeout(h.Config)

	a.security, a.gate, a.watcher, a.reporter = &security{attempt: a}, &peerGate{attempt: a}, newWatcher(a), &reporter{attempt: a}
	a.urlUpdater = &peerURLUpdater{host: h, log: a.log, machine: a.openedMachine.Load, nameOf: a.nameOf}
	a.restorer = &restorer{host: h, log: a.log, setWaitReason: a.status.setMissing, memberLabel: a.memberLabel, background: a.background}
	a.backups = &backups{host: h}
	a.repairer = &repairer{attempt: a, unappliedFrom: from.unappliedFrom}

	a.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	a.registry.MustRegister(processMetrics(h.Config)...)
	a.registry.MustRegister(placeholderMetrics()...)
	return a
}

// run returns when everything is closed again. next is nil unless another attempt follows.
func (a *attempt) run(ctx context.Context) (next *handover, err error) {
	ctx, cancel := context.WithCancel(ctx)
	a.ctx = ctx
	a.onClose("background tasks", a.wg.Wait)
	a.onClose("background tasks", cancel)

	if err = a.start(ctx); err == nil {
		select {
		case <-ctx.Done():
			a.log.Info().Msg("stopping")
		case err = <-a.fatal:
		}
	}

	hung := a.abandoned.Load()
	if !hung && ctx.Err() == nil {
		next = a.next(err)
	}
	if errors.Is(err, raftstore.ErrDiverged) {
		err = errors.Join(err, a.host.Record(func(id *datadir.Identity) { id.Diverged = true }))
	}

	removed := a.isReady() && start.CauseOf(err) == start.WasRemoved
	if removed {
		a.onClose("member", a.stopMemberFirst)
	}
	stoppedBetweenAttempts := !hung && isRestart(err)
	if next == nil && (removed || stoppedBetweenAttempts) {
		err = nil // both are graceful exits
	}
	err = durable.Explain(ignoreInterrupt(ctx, err), a.host.Config.DataDir)

	if next == nil {
		a.process.ports.Close() // so that clients are refused at once
	}
	a.shutDown(err, hung, next != nil)
	switch {
	case next == nil:
		return nil, err
	case a.abandoned.Load():
		return nil, fmt.Errorf("%w; the member did not stop in time, so start it again to continue", err)
	}
	next.damage, next.unappliedFrom = a.repairer.handOver(err)
	return next, nil
}

// start returns when the member serves clients.
func (a *attempt) start(ctx context.Context) error {
	logged := map[string]bool{}
	a.status.diagnose = func(ctx context.Context) { a.runDoctor(ctx, logged) }
	a.wg.Go(func() { a.status.logUntil(ctx, a.ready, a.log) })

	for _, step := range []struct {
		waitsFor string
		run      func(context.Context) error
	}{
		{"the audit log to be checked", a.checkFirstAudit},
		{"the data directory to be opened", a.openDirectory},
		{"the backup destination to be checked", a.backups.checkBackups},
		{"peer discovery", a.decide},
		{"the backup destination to be checked", a.backups.checkFounder},
		{"peer discovery", a.watchDiscovery},
		{"the ports to be opened", a.bind},
		{"the ports to be opened", a.recordInitialMembers},
		{"the certificates to be loaded", a.security.loadCertificates},
		{"peer connections to be set up", a.startMesh},
		{"all hosts to restore the backup", a.restoreBackup},
		{"the other initial members", a.gate.registerFirstStart},
		{"the restore to be recorded in the backup store", a.restorer.claimRestore},
		{"damaged data to be repaired", a.repairer.repair},
		{"the database and the log to be loaded", a.openState},
		{"the database and the log to be loaded", a.markTicketUsed},
		{"the audit log to be opened", a.openAudit},
		{"the certificates to be loaded", a.security.resumeRenewal},
		{"backups to be set up", a.startBackups},
		{"the client server to start", a.serve},
		{"a leader", a.awaitReady},
	} {
		a.status.setWaiting(step.waitsFor)
		if err := a.runUntilFatal(ctx, step.run); err != nil {
			return err
		}
	}
	return nil
}

// next returns the handover to another attempt after this one has ended with err, or nil if the process must
// exit.
func (a *attempt) next(err error) *handover {
	h := a.host
	ending := a.ending(err)

	next := start.After(ending)
	if next == start.DiscardAndRejoin && !h.Dir.Discard() {
		ending.DiscardFailed = true
		next = start.After(ending)
	}

	switch next {
	case start.Retry:
		return &handover{}
	case start.Rejoin:
		return &handover{refusedID: h.ID.MemberID}
	case start.DiscardAndRejoin:
		a.log.Warn().Err(err).Msg("the cluster has refused this member before it first voted; asking to join under a new ID")
		return &handover{refusedID: h.ID.MemberID}
	case start.DecideAgain:
		return &handover{refusal: err, plan: h.ID.Plan()}
	default:
		return nil
	}
}

// ending returns the facts about this attempt after it has ended with err.
func (a *attempt) ending(err error) start.Ending {
	h := a.host
	e := start.Ending{
		Failed:        err != nil,
		Healed:        errors.Is(err, errHealed),
		Restart:       isRestart(err) || a.repairer.needsRepair(err),
		Connected:     a.mesh != nil,
		Refused:       errors.Is(err, raftstore.ErrClaimed) || errors.Is(err, raftstore.ErrRemoved) || start.CauseOf(err) == start.WasRemoved,
		RanBefore:     a.ranBefore,
		DatabaseOpen:  a.machine != nil,
		Restored:      h.Restored(),
		Joining:       h.ID.Joining,
		Restoring:     a.step.Action == start.Restore,
		ClusterExists: errors.Is(err, join.ErrClusterExists),
		Problem:       errors.As(err, new(start.Problem)),
	}

	if e.Refused { // any other error may be that of a disk that hangs
		e.CanRejoin = h.Evidence().Settings.CanRejoin
		e.Removed = h.Recorded().Removed != ""
	}
	return e
}

// background runs a task until the attempt ends.
func (a *attempt) background(task func(context.Context)) { a.wg.Go(func() { task(a.ctx) }) }

// markReady admits clients.
func (a *attempt) markReady() {
	a.status.publishTo(nil)
	close(a.ready)
	a.process.serving.Store(a)
	a.process.readyOnce.Do(func() { close(a.process.ready) })
	a.reportStarted()
}

func (a *attempt) isReady() bool { return wait.IsClosed(a.ready) }

// leader returns the ID of the leader that this member knows, 0 if none.
func (a *attempt) leader() uint64 {
	if m := a.running.Load(); m != nil {
		return m.Leader()
	}
	return 0
}

// runUntilFatal runs a step. It interrupts the step if another part of the process fails.
func (a *attempt) runUntilFatal(ctx context.Context, step func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stop := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case err := <-a.fatal:
			cancel(err)
		case <-stop:
		}
	}()

	err := a.interruptible(ctx, step)
	close(stop)
	<-done

	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// interruptible runs a step. It abandons a step that does not return soon after ctx is done:
// the step may read from a disk that hangs.
func (a *attempt) interruptible(ctx context.Context, step func(context.Context) error) error {
	result := make(chan error, 1)
	go func() { result <- step(ctx) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(a.stepTimeout):
		a.abandoned.Store(true)
		return errStartHung
	}
}

// ignoreInterrupt returns nil for an interruption, which is a graceful shutdown.
func ignoreInterrupt(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, errStartHung)) {
		return nil
	}
	return err
}

// fail ends the attempt with err. Only the first call has an effect.
func (a *attempt) fail(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}
