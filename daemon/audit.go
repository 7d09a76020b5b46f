package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/api/auditsearch"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// finalAnchorTimeout bounds how long a stopping member waits until the others have recorded the end of
// its audit log.
const finalAnchorTimeout = 2 * time.Second

// markRetryInterval is the pause between the attempts to store a gap mark.
const markRetryInterval = time.Second

// checkFirstAudit refuses a first start before it creates data. Otherwise a supervisor's next try would find that
// data, and serve without an audit log that has never worked.
func (a *attempt) checkFirstAudit(context.Context) error {
	if !host.NeedsLogs(a.host.Config) {
		return nil
	}
	return host.CheckAuditLog(a.host.Config)
}

// openAudit opens the audit log, and continues its hash chain. It must follow openState, because the head of
// the chain is replicated state, and precede the first client request.
func (a *attempt) openAudit(context.Context) error {
	toFile := config.Audited(a.host.Config) && audit.IsFile(a.host.Config.AuditLog)
	if !toFile {
		// The next run with a file reports the gap. Start IDs would not suffice: they also count starts that
		// failed before any request.
		a.markSetter(fileGapMark)(true)
	}
	if !config.Audited(a.host.Config) {
		a.repairer.repairs().AuditTo(a.repairer.auditRepair)
		return nil
	}

	level, err := audit.ParseLevel(a.host.Config.AuditLevel)
	if err != nil {
		return err
	}
	rotation, err := config.AuditRotation(a.host.Config)
	if err != nil {
		return err
	}

	mark := streamGapMark
	if toFile {
		mark = fileGapMark
	}
	recorded := a.host.Recorded()
	seq, hash := a.member.AuditHead()
	a.audit, err = audit.Open(audit.Options{
		Output: a.host.Config.AuditLog, Rotation: *rotation, Level: level, FailClosed: a.host.Config.AuditFailClosed,
		Member: a.host.ID.MemberID, Version: version.Conclave, Restarted: a.ranBefore,
		Interrupted: *mark(&recorded), SetInterrupted: a.markSetter(mark),
		RetryOpen:   a.ranBefore && !a.host.Config.AuditFailClosed,
		Anchored:    audit.Head{Seq: seq, Hash: hash},
		Anchor:      a.anchorAudit,
		AnchorEvery: a.host.Config.AuditAnchorInterval,
		Log:         a.log,
	})
	if err != nil {
		return err
	}

	a.registerAudit()
	a.auditHealing()
	a.repairer.repairs().AuditTo(a.repairer.auditRepair)
	a.onCloseIndependent("audit log", a.logOnError("audit log", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), finalAnchorTimeout)
		defer cancel()
		return a.audit.Close(ctx)
	}))
	a.log.Info().Str("output", a.host.Config.AuditLog).Str("records", level.String()).Bool("fail-closed", a.host.Config.AuditFailClosed).Msg("audit logging is enabled")
	return nil
}

// anchorAudit stores an anchor. A member that is stopping does not wait for a quorum that has left.
func (a *attempt) anchorAudit(ctx context.Context, h audit.Head) error {
	if a.stopping.Load() && !a.mayCommit() {
		return context.Canceled
	}
	return a.member.AnchorAudit(ctx, h.Seq, h.Hash)
}

// mayCommit reports whether this member is connected to a quorum, or to a leader that may have one.
func (a *attempt) mayCommit() bool {
	connected := map[uint64]bool{}
	for _, p := range a.mesh.Peers() {
		connected[p.ID] = p.Inbound || p.Outbound
	}

	var voters, reachable int
	for _, m := range a.member.View().Members.All() {
		if m.Learner {
			continue
		}
		voters++
		if m.ID == a.host.ID.MemberID || connected[m.ID] {
			reachable++
		}
	}
	return reachable > voters/2 || connected[a.leader()]
}

// fileGapMark and streamGapMark select the field of the identity that tells the next run about a gap in its output.
func fileGapMark(id *datadir.Identity) *bool   { return &id.Unaudited }
func streamGapMark(id *datadir.Identity) *bool { return &id.AuditUnsent }

// markSetter returns a function that stores a gap mark in the data directory. A full disk must not keep a member
// from starting, so it retries in the background, with the newest value.
func (a *attempt) markSetter(mark func(*datadir.Identity) *bool) func(bool) {
	var newest atomic.Bool
	store := func() error {
		return a.host.Record(func(id *datadir.Identity) { *mark(id) = newest.Load() })
	}

	return func(value bool) {
		newest.Store(value)
		recorded := a.host.Recorded()
		if *mark(&recorded) == value || store() == nil {
			return
		}

		a.background(func(ctx context.Context) {
			for range wait.Every(ctx, markRetryInterval) {
				if store() == nil {
					return
				}
			}
		})
	}
}

// auditSearch returns the search over all members. A member without a log takes part too, to say so.
func (a *attempt) auditSearch() *auditsearch.Service {
	o := auditsearch.Options{Self: a.host.ID.MemberID, Log: a.audit, Peers: a.mesh, View: a.member.View}
	if origin := a.host.ID.Origin; origin != nil {
		o.Restored = origin.At
	}
	return auditsearch.New(o)
}

func (a *attempt) registerAudit() {
	stats := a.audit.Stats
	a.registry.MustRegister(
		prom.CounterFunc("conclave_audit_records_total", "Number of records written to the audit log.", func() uint64 { return stats().Written }),
		prom.CounterFunc("conclave_audit_dropped_total", "Number of audit records dropped because the queue was full or a write failed.", func() uint64 { return stats().Dropped }),
		prom.CounterFunc("conclave_audit_write_failures_total", "Number of failed writes to the audit log.", func() uint64 { return stats().Failures }),
		prom.GaugeFunc("conclave_audit_queue_records", "Number of audit records waiting to be written.", func() float64 { return float64(stats().Waiting) }),
		prom.GaugeFunc("conclave_audit_anchored_record", "Sequence number of this member's newest audit record that is anchored in the cluster.", func() float64 { return float64(stats().Anchored) }),
	)
}

// auditAutomatic records an action that no client has requested, at every audit level but none.
func (a *attempt) auditAutomatic(at time.Time, method string, facts []audit.Fact) {
	if a.audit.Records(audit.Denied) {
		a.audit.Add(&audit.Record{
			Time: at, Proof: audit.NoProof, Method: method, Decision: audit.Allowed, Code: "OK",
			Target: audit.Target{Facts: facts},
		})
	}
}

func (a *attempt) auditEarlyCompaction(revision int64) {
	a.auditAutomatic(time.Now(), "/conclave.Member/CompactEarly", []audit.Fact{
		{Name: "compact_revision", Value: revision},
		{Name: "reason", Value: "history nearly filled the quota"},
	})
}
