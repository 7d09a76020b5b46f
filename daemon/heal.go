package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member"
)

// quorumCheckTimeout bounds leaderView, so that the doctor gets a response in time.
const quorumCheckTimeout = host.MinReportTimeout * 3 / 4

// errHealed ends the attempt that has set a rolled-back member aside.
var errHealed = fmt.Errorf("the rolled-back data was set aside; %w", errRestart)

// A healEvent describes a rolled-back member that was set aside.
type healEvent struct {
	at        time.Time
	member    uint64
	asidePath string
}

// heal asks the other hosts until start.Decide sets the rolled-back member aside or refuses it. Either ends the attempt.
func (a *attempt) heal(ctx context.Context, e start.Evidence) error {
	a.status.setWaiting("a leader that can replace the rolled-back data")
	client, err := a.host.Client(a.host.ID.Plan())
	if err != nil {
		return errors.Join(start.Decide(e).Problem, err)
	}
	defer client.Close()
	e.Discovery = a.host.LookUp(ctx)
	e.Rollback = a.host.InspectRollback(*e.Record)

	var timer start.Timer
	for {
		a.host.Survey(ctx, client, &e, host.AsMember(e))
		step := start.Decide(e)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case step.Action == start.Heal:
			return a.setRollbackAside(*e.Record, step.Cluster[0])
		case step.Action != start.Wait, timer.Expired(step, time.Now()):
			return step.Problem
		}
		a.status.setMissing(step.Problem.Reason)
		wait.For(ctx, a.host.Config.ElectionTimeout/2)
	}
}

func (a *attempt) setRollbackAside(record start.Record, leader start.Peer) error {
	aside, err := a.host.SetRollbackAside(record)
	if err != nil {
		return fmt.Errorf("--data-dir %q was rolled back, and cannot be set aside: %w", a.host.Dir.Path, err)
	}

	old := a.host.ID.MemberID
	line := a.log.Warn().Func(logging.Member("member-id", old)).Func(logging.Member("leader", leader.Member)).Str("set-aside", aside.Data)
	if aside.Log != "" {
		line = line.Str("log-set-aside", aside.Log)
	}
	line.Msg("the data directory was rolled back, and the leader has all its writes; set it aside to join under a new ID")

	a.process.healCount.Add(1)
	a.process.unauditedHeal.Store(&healEvent{at: time.Now(), member: old, asidePath: aside.Data})
	return errHealed
}

// auditHealing records an earlier attempt's healing. Only a member has an audit log, so it waits until the host has joined.
func (a *attempt) auditHealing() {
	if h := a.process.unauditedHeal.Swap(nil); h != nil {
		a.auditAutomatic(h.at, "/conclave.Member/Autopilot", []audit.Fact{
			{Name: "action", Value: "reset"}, {Name: "id", Value: hex(h.member)}, {Name: "name", Value: a.host.ID.Name},
			{Name: "reason", Value: "its data was rolled back, and is now in " + h.asidePath},
		})
	}
}

func (d *Daemon) healingMetric() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "conclave_autopilot_resets_total",
		Help: "Number of rolled-back data directories that this process has set aside to join under a new ID.",
	}, func() float64 { return float64(d.healCount.Load()) })
}

// leaderView answers a host whose member was rolled back. It returns nil for other requests, and on a follower.
func (rep *reporter) leaderView(ctx context.Context, m *member.Member, req host.Request) *start.LeaderView {
	self := rep.host.ID.MemberID
	committed := req.Committed
	if committed == nil || m.Leader() != self {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, quorumCheckTimeout)
	defer cancel()
	wasConnected := connected(linkTo(rep.mesh.Peers(), req.Member))
	confirmed := rep.node.ReadIndex(ctx) == nil && m.Leader() == self
	return &start.LeaderView{
		Quorum:       confirmed,
		Connected:    wasConnected || connected(linkTo(rep.mesh.Peers(), req.Member)),
		HasCommitted: rep.node.HasCommitted(committed.Index, committed.Term, committed.Began),
	}
}
