package member

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// RaftReport describes this member and its view of the others. It calls no other member.
func (m *Member) RaftReport() *conclavepb.RaftReport {
	members := m.View().Members
	r := m.node.Report(func(id uint64) string {
		if id == m.cfg.ID {
			return m.cfg.Name
		}
		e, _ := members.Get(id)
		return e.Name
	})

	r.ClusterId = fmt.Sprintf("%x", m.cfg.ClusterID)
	r.Incarnation = m.View().Incarnation
	for _, a := range m.View().Alarms.All() {
		r.Alarms = append(r.Alarms, fmt.Sprintf("%s of member %x", a.Type, a.Member))
	}
	r.Corrupt = m.Corrupt()
	r.AuthDisabled = new(!m.View().Auth.Enabled())
	r.Integrity = m.integrityReport()
	r.Autopilot = m.AutopilotReport()

	saved := m.lastSnapshotAt.Load()
	r.UnsavedSeconds = time.Since(*saved).Seconds()
	r.NeverSaved = saved == &m.created
	r.Memory = &conclavepb.RaftMemory{Keys: int64(m.View().KV.Len()), LimitBytes: m.cfg.Memory.Limit()}
	r.Memory.DataBytes = m.cfg.Memory.Usage().Own

	trust := m.View().Ledger.Trust()
	r.Cas = &conclavepb.CAReport{BuiltIn: trust != nil, Adopted: trust.Adoption() != nil}
	for _, g := range trust.GetGenerations() {
		if g.GetDistrusted() != 0 && g.GetRetired() == 0 {
			r.Cas.EvictedGeneration = g.GetNumber()
		}
	}

	r.OwnerlessLoginRules = new(uint32)
	for _, rule := range m.View().Ledger.LoginRules() {
		if rule.CheckOwner() != nil {
			*r.OwnerlessLoginRules++
		}
	}

	if m.cfg.Conflicts != nil {
		r.Conflicts = m.cfg.Conflicts()
	}
	if m.cfg.Notices != nil {
		r.Notices = m.cfg.Notices()
	}
	r.Notices = append(r.Notices, m.earlyCompactor.notices()...)
	r.Notices = append(r.Notices, diskNotices(m.node.DiskSpeed())...)
	if backups := m.backups.Load(); backups != nil {
		r.Backup = (*backups)()
	}
	return r
}

// ReportBackups sets the function that adds this member's backups to RaftReport.
func (m *Member) ReportBackups(report func() *conclavepb.BackupReport) { m.backups.Store(&report) }

// Stuck returns how long the write to the log in progress has taken so far, 0 if there is none.
func (m *Member) Stuck() time.Duration { return m.node.Stuck() }

// Hung returns how long that write has been blocked although the other members can continue without this one.
func (m *Member) Hung() time.Duration { return m.node.Hung() }
