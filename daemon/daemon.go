package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
)

// Daemon is one conclave process, from New to the return of Run. It makes successive attempts to run a member,
// and holds the state that they share.
type Daemon struct {
	cfg     Config
	log     zerolog.Logger
	startID string // see package copies
	ports   *Ports
	memory  *budget.Budget

	failingLogs func() []string // nil if nobody has called WatchLogOutputs

	current   atomic.Pointer[attempt]
	serving   atomic.Pointer[attempt] // the newest attempt that has served clients
	ready     chan struct{}           // closed when the first attempt serves clients
	readyOnce sync.Once
	initial   atomic.Pointer[datadir.Identity]  // only its Members, for MemberName
	repairs   atomic.Pointer[repairlog.History] // of the newest attempt that has opened it

	started     chan struct{}
	markStarted func() // closes started, once

	healCount     atomic.Int64
	unauditedHeal atomic.Pointer[healEvent]
}

// New checks a Config and returns a Daemon for it. It changes no files, and opens no ports.
func New(cfg Config, log zerolog.Logger) (*Daemon, error) {
	if cfg.RestoreDryRun {
		return nil, errors.New("a member cannot run with RestoreDryRun: call PreviewRestore")
	}
	d := &Daemon{cfg: cfg, log: log, startID: rand.Text()[:startIDLength], memory: budget.ForProcess(), ready: make(chan struct{})}
	d.started = make(chan struct{})
	d.markStarted = sync.OnceFunc(func() { close(d.started) })

	if err := d.prepare(handover{}); err != nil {
		return nil, err
	}
	return d, nil
}

// startIDLength gives a start ID 65 random bits.
const startIDLength = 13

// prepare creates the next attempt.
func (d *Daemon) prepare(from handover) error {
	h, err := host.ForStart(d.cfg, d.log)
	if err != nil {
		return err
	}
	h.StartID = d.startID
	d.current.Store(newAttempt(d, h, from))
	return nil
}

// Ready returns a channel that is closed once clients are served. Then a leader is known, and
// this member has published its name and URLs.
func (d *Daemon) Ready() <-chan struct{} { return d.ready }

// Started returns a channel that is closed once a supervisor can stop waiting for the start: when Ready is closed,
// or when the leader has confirmed this host as a standby, which may never serve clients. For a learner under
// autopilot, it stays open after Ready while the cluster has fewer running voters than its target size.
func (d *Daemon) Started() <-chan struct{} { return d.started }

// WaitingForVote describes why Started is still open although clients are served, in words for people. At any other
// time it returns "". It is safe for concurrent use, and may wait briefly for other members.
func (d *Daemon) WaitingForVote() string {
	a := d.current.Load()
	if !a.isReady() || wait.IsClosed(d.started) {
		return ""
	}
	return a.missingVote()
}

// WaitingFor describes what the start is waiting for, in words for people, such as "a leader". It returns ""
// before Run begins, and once clients are served. It is safe for concurrent use.
func (d *Daemon) WaitingFor() string {
	a := d.current.Load()
	if a.isReady() {
		return ""
	}
	return a.status.describe()
}

// Run starts everything, and serves until ctx is done or the process cannot continue. Then it stops
// everything in reverse order. It returns nil after a graceful shutdown. A member that finds damaged
// data stops serving, repairs it, and serves again, all within Run.
func (d *Daemon) Run(ctx context.Context) error {
	if err := d.assignPorts(ctx); err != nil {
		return err
	}
	defer d.ports.Close()
	for {
		next, err := d.current.Load().runWithDelay(ctx, d.cfg.ShutdownDelay)
		if next == nil || ctx.Err() != nil {
			return err
		}
		d.cfg.ForceNewCluster = false // the first attempt has done that
		if err := d.prepare(*next); err != nil {
			return err
		}
	}
}

// Memory returns the member's memory budget, for the program that controls Go's garbage collector.
func (d *Daemon) Memory() *budget.Budget { return d.memory }

// UsePorts gives the member the sockets of Config.BindPorts. Call it before Run, which closes them.
func (d *Daemon) UsePorts(p *Ports) { d.ports = p }

// WatchLogOutputs makes the member report the outputs of its log that failing returns. Call it before Run.
func (d *Daemon) WatchLogOutputs(failing func() []string) { d.failingLogs = failing }

// assignPorts binds the URLs with port 0, before anything depends on the URLs.
func (d *Daemon) assignPorts(ctx context.Context) (err error) {
	if d.ports != nil {
		return nil
	}
	if d.cfg, d.ports, err = d.cfg.BindPorts(ctx); err != nil {
		return err
	}
	h := d.current.Load().host
	h.UserConfig = config.AtStage(host.ApplyRequest(d.cfg, h.Request), config.StageOf(h.UserConfig))
	h.Config = h.UserConfig.WithDefaults()
	return nil
}

// lastServing returns the newest attempt that has served clients, or else the current one.
func (d *Daemon) lastServing() *attempt { return cmp.Or(d.serving.Load(), d.current.Load()) }

// ID returns this member's ID. Call it once Ready is closed.
func (d *Daemon) ID() uint64 { return d.lastServing().host.ID.MemberID }

// Leader returns the ID of the leader that this member knows, 0 if none. Call it once Ready is
// closed.
func (d *Daemon) Leader() uint64 { return d.current.Load().leader() }

// HashKV returns etcd's hash of the key-value history at this member's newest revision, for
// comparing members.
func (d *Daemon) HashKV() (revision int64, hash uint32, err error) {
	h, err := d.lastServing().machine.HashKV(0)
	return h.Revision, h.Sum, err
}

// MemberName returns the name of a member of this cluster, or "" if it is not known. It never
// blocks, and is safe for concurrent use at any time.
func (d *Daemon) MemberName(id uint64) string {
	if name := d.current.Load().publishedName(id); name != "" {
		return name
	}
	if initial := d.initial.Load(); initial != nil {
		return initial.InitialName(id)
	}
	return ""
}

// maxLogStall is how long a write to the log may hang before Alive reports false. The supervisor's own timeout
// adds to it, so a shorter pause of the disk causes no restart.
const maxLogStall = 20 * time.Second

// Alive tells a supervisor's watchdog whether this process is making progress. A member that is starting or
// stopping counts as alive, because it may be waiting for others, and has its own timeouts.
func (d *Daemon) Alive(ctx context.Context) bool {
	a := d.current.Load()
	if !a.isReady() || a.stopping.Load() {
		return true
	}
	working := a.member.Hung() < maxLogStall && a.server.Alive(ctx)
	return working || a.stopping.Load()
}

// KeepFilesPrivate sets the umask, so that other users cannot access any file that this process creates. The
// log, the database and the keys are created with mode 0600 even without it.
func KeepFilesPrivate() { syscall.Umask(0o077) }
