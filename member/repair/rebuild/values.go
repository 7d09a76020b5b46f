package rebuild

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const valueNeeded = "a committed request needed a damaged value"

// valueFile is the state file of a member that halted at an entry. Only a value is damaged, so it opens.
type valueFile struct {
	mu      sync.RWMutex // only the stage's goroutine writes
	machine *fsm.Machine // nil while the file is closed
	usable  bool         // the file is open, or opens again in the next round
}

func (v *valueFile) open(s *Stage) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.machine != nil {
		return
	}
	if info, err := os.Stat(s.State); err == nil && info.Size() > 0 { // Open would create it
		if v.machine, err = fsm.Open(fsm.Options{Path: s.State, Quota: s.Quota, Log: s.Logger}); err != nil {
			s.Logger.Warn().Err(err).Msg("the database has more damage than one value")
		}
	}
	v.usable = v.machine != nil
}

func (v *valueFile) close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.machine != nil {
		_ = v.machine.Close() // nothing was applied, and every change is synced
		v.machine = nil
	}
}

// abandon closes a file that has more damage than one value.
func (v *valueFile) abandon() {
	v.close()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.usable = false
}

// valueReader gives other members the values that this one has.
type valueReader struct {
	ctx   context.Context
	stage *Stage
}

func (r valueReader) Healthy() bool { return false }

func (r valueReader) ReadValue(rev repair.Rev) repair.Copy {
	v := &r.stage.values
	v.mu.RLock()
	if v.usable {
		defer v.mu.RUnlock()
		if v.machine == nil {
			return repair.Copy{}
		}
		return repair.CopyOf(v.machine.ReadValue([]byte(rev.ID), []byte(rev.Key)))
	}
	v.mu.RUnlock()

	if record := r.stage.salvage(r.ctx, []byte(rev.ID)); record != nil {
		return repair.Copy{State: repair.Intact, Record: record}
	}
	return repair.Copy{}
}

// salvage calls Options.Salvage for the ID of a record, unless this member has given up its value.
func (s *Stage) salvage(ctx context.Context, id []byte) []byte {
	if s.Salvage == nil || s.GaveUp(id, 0) {
		return nil
	}
	return s.Salvage(ctx, id)
}

// recordHalt loads the note, and records in it the entry at which the member has halted, if any.
func (s *Stage) recordHalt() error {
	note, err := ReadHaltRecord(s.State)
	if err != nil {
		return err
	}
	s.haltRecord.Store(&note)

	h := haltOf(s.Cause, s.UnappliedFrom)
	if h != nil && note.Halt == nil && note.has(h.Entry) { // otherwise the member would restart forever
		h = nil
	}
	if err := s.updateHaltRecord(h); err != nil {
		return err
	}
	if h != nil {
		s.values.open(s)
	}
	return nil
}

// fetchValue tries to get the value that the entry of h needs. It reports done if the member can
// continue. Otherwise it completes f, unless the file has other damage too.
func (s *Stage) fetchValue(ctx context.Context, h *halt, f *facts) (_ repairlog.Repair, done bool, err error) {
	if !s.values.usable {
		return repairlog.Repair{}, false, nil
	}
	s.values.open(s)
	if s.values.machine == nil {
		return repairlog.Repair{}, false, nil
	}

	m := s.values.machine
	fixed := repairlog.Repair{Kind: repairlog.Values, Damage: valueNeeded, Source: "this member", Count: 1}
	_, err = m.ReadValue(h.Entry.ID, h.Key)
	own := repair.CopyOf(nil, err).State
	switch {
	case s.haltRecord.Load().has(h.Entry):
		return s.reportLoss(h), true, nil
	case err == nil || errors.Is(err, kv.ErrLost) || m.Applied() >= h.Entry.Index:
		return fixed, true, nil
	case (own != repair.Damaged && own != repair.Missing) || m.Halted() != nil:
		s.values.abandon()
		return fixed, false, nil
	}

	record, source := s.findValue(ctx, h, f.peers, own)
	if record == nil {
		f.entry = &entryFacts{
			index: h.Entry.Index, first: h.First, missing: own == repair.Missing,
			reconfigured: s.membership.Load().Index > h.Entry.Index, confirmed: s.confirmed,
		}
		return fixed, false, nil
	}

	s.stuck.Store(false)
	fixed.Source = source
	if _, fixed.Aside, err = m.RestoreValues(map[string][]byte{string(h.Entry.ID): record}); err != nil {
		return fixed, false, attemptError{err}
	}
	return fixed, true, nil
}

// findValue returns an intact copy of the value of h and its source, or nil.
func (s *Stage) findValue(ctx context.Context, h *halt, peers []peer, own repair.State) (record []byte, source string) {
	var ids []uint64
	for _, p := range peers {
		if p.state == running || p.state == repairing {
			ids = append(ids, p.id)
		}
	}

	askCtx, cancel := context.WithTimeout(ctx, valueTimeout)
	defer cancel()
	for _, a := range repair.FetchCopies(askCtx, s.Mesh, ids, []repair.Rev{{ID: string(h.Entry.ID), Key: string(h.Key)}}) {
		if c := a.Copies[0]; c.State == repair.Intact {
			return c.Record, "member " + hex(a.Peer)
		}
	}
	if own == repair.Missing { // the others may rely on that; see status.Stuck
		return nil, ""
	}
	return s.salvage(ctx, h.Entry.ID), "an unused page of the database"
}

// markMissing durably gives up this member's copy of the value that the entry needs.
func (s *Stage) markMissing() error {
	if _, err := s.values.machine.MarkMissing([]string{string(s.haltRecord.Load().Halt.Entry.ID)}); err != nil {
		return attemptError{err}
	}
	return errors.New("no member has supplied a value that a committed request needs")
}

// reportLoss tells the operator that the value of h is lost, and returns the record of that.
func (s *Stage) reportLoss(h *halt) repairlog.Repair {
	s.Logger.Error().Str("key", fmt.Sprintf("%.1000q", h.Key)).Int64("revision", h.Revision).
		Msg("no member has an intact copy of a value; restore the key from a backup, overwrite it or delete it")
	return repairlog.Repair{Kind: repairlog.Lost, Damage: valueNeeded, Source: "none", Count: 1}
}
