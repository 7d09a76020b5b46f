package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// setUpRepairs creates the Repairer and the Scrubber. It must run before this member sends its state to a
// peer.
func (m *Member) setUpRepairs() {
	if m.cfg.Repairs == nil {
		m.cfg.Repairs = repairlog.Open(repairlog.Options{Log: m.cfg.Log})
	}
	m.repairer = repair.New(repair.Config{Mesh: m.mesh, History: m.cfg.Repairs, Timeout: m.cfg.RequestTimeout, Salvage: m.cfg.Remains, Log: m.cfg.Log}, repairHost{m})
	m.scrubber = &repair.Scrubber{Interval: m.cfg.ScrubInterval, Scrub: m.scrub, History: m.cfg.Repairs, Log: m.cfg.Log}
	if m.mesh != nil {
		m.mesh.GuardState(m.mayShareState)
		repair.Serve(m.mesh, repairHost{m}, m.Damaged)
	}

	gauge := func(name, help string, labels prometheus.Labels, value func() float64) {
		m.cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, value))
	}
	for state, kind := range map[string]kv.DamageKind{"damaged": kv.DamagedValue, "missing": kv.MissingValue, "lost": kv.LostValue} {
		gauge("conclave_unreadable_values", "Number of values that are damaged here, that wait for a copy from another member (missing), or that no member has (lost).",
			prometheus.Labels{"state": state}, func() float64 { return float64(m.countDamaged(kind)) })
	}
	gauge("conclave_scrub_interval_seconds", "Time between scrubs; 0 if they are disabled.", nil, m.cfg.ScrubInterval.Seconds)
	gauge("conclave_checksums_active", "1 if this member's database has checksums, 0 otherwise.", nil,
		func() float64 { return boolToFloat(m.machine.Checksummed()) })
}

// mayShareState returns nil if this member's state may replace that of peer. A second copy of a state
// that differs from the majority's could outvote the correct one.
func (m *Member) mayShareState(ctx context.Context, peer uint64) error {
	if m.Damaged() {
		return ErrCorruptCluster
	}
	return m.repairer.MayShareState(ctx, peer)
}

func (m *Member) countDamaged(kind kv.DamageKind) int64 {
	if kind == kv.LostValue {
		return int64(len(m.View().KV.Lost()))
	}
	return int64(len(slices.DeleteFunc(m.machine.Unreadable(), func(d *kv.Damage) bool { return d.Kind != kind })))
}

// Repairing returns an error while this member has damaged values that it has not yet repaired or set
// aside. Clients should then use another member. It does not block.
func (m *Member) Repairing() error {
	n := m.countDamaged(kv.DamagedValue)
	if n == 0 {
		return nil
	}
	if err := m.cfg.Repairs.Allow(); err != nil {
		return fmt.Errorf("damaged values: %d; %w", n, err)
	}
	return fmt.Errorf("damaged values: %d; repair is in progress", n)
}

// maxLostKeys is how many keys LostKeys returns at most.
const maxLostKeys = 100

// LostKeys describes the lost values that the caller may read.
func (m *Member) LostKeys(ctx context.Context) (names []string) {
	v := m.View()
	for _, d := range v.KV.Lost() {
		if len(names) < maxLostKeys && authorize(ctx, v, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: d.Key}) == nil {
			names = append(names, fmt.Sprintf("%.200q at revision %d", d.Key, d.Revision))
		}
	}
	return names
}

// countSupersededLost counts the lost values whose keys have been overwritten or deleted since.
func countSupersededLost(v *kv.View) (n int64) {
	for _, d := range v.Lost() {
		current, err := v.Range(&pb.RangeRequest{Key: d.Key, KeysOnly: true})
		if err == nil && (len(current.GetKvs()) == 0 || current.GetKvs()[0].GetModRevision() > d.Revision) {
			n++
		}
	}
	return n
}

func (m *Member) integrityReport() *conclavepb.IntegrityReport {
	s := m.cfg.Repairs.Summary()
	r := &conclavepb.IntegrityReport{
		Checksums: m.machine.Checksummed(), ScrubIntervalSeconds: m.cfg.ScrubInterval.Seconds(), RunningSeconds: time.Since(m.created).Seconds(),
		RecentRepairs: int64(s.Recent), DiskFailing: s.DiskFailing,
		DamagedValues: m.countDamaged(kv.DamagedValue), MissingValues: m.countDamaged(kv.MissingValue), LostValues: m.countDamaged(kv.LostValue),
	}
	r.ChecksumsPending = m.converter.Pending()
	r.LostEarlierValues = countSupersededLost(m.View().KV)

	if !s.Scrubbed.IsZero() {
		r.ScrubbedSeconds = new(max(time.Since(s.Scrubbed), 0).Seconds())
	}
	if err := m.scrubber.Err(); errors.Is(err, kv.ErrCorrupt) { // its text may name a key
		r.ScrubError = "the database is damaged"
	} else if err != nil {
		r.ScrubError = err.Error()
	}

	if err := m.cfg.Repairs.Allow(); err != nil {
		r.RepairError = err.Error()
	}
	return r
}

// scrub verifies the state file, the log and the other files once.
func (m *Member) scrub(_ context.Context, pace func(bytes int) error) error {
	if err := m.machine.Scrub(pace); err != nil {
		return err
	}

	var filesErr error
	if m.cfg.ScrubFiles != nil {
		filesErr = m.cfg.ScrubFiles()
	}

	// Scrub the log again after each repair, until a pass repairs nothing.
	for {
		repaired, err := m.node.ScrubLog(pace, m.cfg.Repairs.Allow() == nil)
		if repaired == "" || err != nil {
			return errors.Join(err, filesErr)
		}
		m.cfg.Repairs.Record(repairlog.Repair{Kind: repairlog.Log, Damage: repaired, Source: "this member"})
	}
}

// repairHost is the Member as its repair.Repairer sees it.
type repairHost struct{ *Member }

func (h repairHost) ReadValue(r repair.Rev) repair.Copy {
	return repair.CopyOf(h.machine.ReadValue([]byte(r.ID), []byte(r.Key)))
}

func (h repairHost) Healthy() bool {
	intact := len(h.machine.Unreadable()) == 0 && h.machine.Halted() == nil && !h.Damaged()
	return intact && !h.cfg.Repairs.Summary().DiskFailing
}

func (h repairHost) Unreadable() map[repair.Rev]repair.State {
	values := map[repair.Rev]repair.State{}
	for _, d := range h.machine.Unreadable() {
		values[repair.Rev{ID: string(d.ID), Key: string(d.Key)}] = repair.CopyOf(nil, d).State
	}
	return values
}

func (h repairHost) Found() <-chan struct{} { return h.machine.Found() }

func (h repairHost) Restore(records map[repair.Rev][]byte) (int, string, error) {
	byID := map[string][]byte{}
	for r, record := range records {
		byID[r.ID] = record
	}
	return h.machine.RestoreValues(byID)
}

// damageOf returns the damage of those revs that still have one of that kind.
func (h repairHost) damageOf(revs []repair.Rev, kind kv.DamageKind) (all []*kv.Damage) {
	for _, r := range revs {
		_, err := h.machine.ReadValue([]byte(r.ID), []byte(r.Key))
		if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind == kind {
			all = append(all, d)
		}
	}
	return all
}

// SetAside marks damaged values as missing. If the log still has all entries, it halts the member instead,
// because a rebuild can then replay every value.
func (h repairHost) SetAside(revs []repair.Rev) (string, error) {
	var ids []string
	log := h.node.Report(func(uint64) string { return "" }).GetLog()
	for _, d := range h.damageOf(revs, kv.DamagedValue) {
		if log.GetFirstIndex() == 1 && log.GetStartIndex() == 0 {
			h.machine.Halt(d)
			return "", repair.ErrHalted
		}
		ids = append(ids, string(d.ID))
	}
	return h.machine.MarkMissing(ids)
}

// maxLostEntry is the size in bytes above which further lost values go into another entry.
const maxLostEntry = 256 << 10

func (h repairHost) DeclareLost(ctx context.Context, revs []repair.Rev) error {
	for missing := h.damageOf(revs, kv.MissingValue); len(missing) > 0; {
		entry := &conclavepb.ValueRevisions{}
		for size := 0; len(missing) > 0 && size < maxLostEntry; missing = missing[1:] {
			entry.Revisions = append(entry.Revisions, &conclavepb.ValueRevision{Id: missing[0].ID, Head: missing[0].Head})
			size += len(missing[0].Head)
		}
		if _, err := h.proposer.Propose(ctx, fsm.ByMember, fsm.KindLost, entry); err != nil {
			return err
		}
	}
	return nil
}

func (h repairHost) Peers() (ids []uint64) {
	for _, e := range h.View().Members.All() {
		if e.ID != h.cfg.ID {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func (h repairHost) IsLeader() bool { return h.Leader() == h.cfg.ID }
