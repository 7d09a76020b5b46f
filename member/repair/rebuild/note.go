package rebuild

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// haltSuffix ends the name of the HaltRecord's file, which is beside the state file.
const haltSuffix = ".halt"

// HaltRecord is a member's durable record of entries that needed a value that it did not have.
type HaltRecord struct {
	// Halt is the entry at which the member is halted, nil if there is none. While it is set, every
	// start leads to the repair stage, so that the entry stays unapplied.
	Halt *halt `json:"halt,omitempty"`
	// Losses are the values that all members gave up at such entries.
	Losses []fsm.Loss `json:"losses,omitempty"`
	// GivenUp are the entries at which this member has reported status.Stuck. The others may have declared
	// the value lost since, without its knowledge. So no repair may bring that value back from an old copy.
	GivenUp []fsm.Loss `json:"givenUp,omitempty"`
}

// GaveUp reports whether the member has given up the value with an ID at an entry after index.
func (n HaltRecord) GaveUp(id []byte, index uint64) bool {
	return slices.ContainsFunc(n.GivenUp, func(l fsm.Loss) bool { return l.Index > index && bytes.Equal(l.ID, id) })
}

// giveUp durably adds an entry to GivenUp in the note of a state file.
func (n *HaltRecord) giveUp(state string, entry fsm.Loss) error {
	if n.GaveUp(entry.ID, entry.Index-1) {
		return nil
	}
	next := *n
	next.GivenUp = append(slices.Clip(n.GivenUp), fsm.Loss{Index: entry.Index, ID: entry.ID})
	err := next.write(state)
	if err == nil {
		n.GivenUp = next.GivenUp
	}
	return err
}

func (n HaltRecord) write(state string) error {
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return durable.WriteChecked(state+haltSuffix, raw, 0o600)
}

// halt is an entry whose result depends on a damaged or missing value.
type halt struct {
	Entry    fsm.Loss `json:"entry"`
	Key      []byte   `json:"key"`
	Revision int64    `json:"revision"`
	// First: this member has never applied the entry, so no client has seen its result here.
	First bool `json:"first"`
}

// ReadHaltRecord returns the note of a state file. A missing or damaged note is empty. That is safe: the
// member then does not claim that it never applied an entry.
func ReadHaltRecord(state string) (n HaltRecord, err error) {
	raw, err := durable.ReadChecked(state + haltSuffix)
	invalidJSON := err == nil && json.Unmarshal(raw, &n) != nil
	damaged := errors.Is(err, durable.ErrDamaged) || invalidJSON
	if damaged || errors.Is(err, fs.ErrNotExist) {
		return HaltRecord{}, nil
	}
	return n, err
}

// Pending returns the error with which the member halted, or nil. It also returns an index at or after which
// the member has never applied an entry, 0 if the note does not say.
func (n HaltRecord) Pending() (unseen uint64, err error) {
	h := n.Halt
	if h == nil {
		return 0, nil
	}
	if h.First {
		unseen = h.Entry.Index
	}
	damage := &kv.Damage{Kind: kv.MissingValue, Revision: h.Revision, ID: h.Entry.ID, Key: h.Key, Head: h.Entry.Head}
	return unseen, &fsm.HaltError{Index: h.Entry.Index, Err: damage}
}

// haltOf returns the halt that cause describes, or nil. unseen is Options.UnappliedFrom.
func haltOf(cause error, unseen uint64) *halt {
	entry, ok := errors.AsType[*fsm.HaltError](cause)
	d := repair.ValueDamage(cause)
	if !ok || d == nil {
		return nil
	}
	return &halt{
		Entry: fsm.Loss{Index: entry.Index, ID: d.ID, Head: d.Head}, Key: d.Key, Revision: d.Revision,
		First: unseen != 0 && entry.Index >= unseen,
	}
}

func sameLoss(a, b fsm.Loss) bool { return a.Index == b.Index && bytes.Equal(a.ID, b.ID) }

func (n HaltRecord) has(l fsm.Loss) bool {
	return slices.ContainsFunc(n.Losses, func(known fsm.Loss) bool { return sameLoss(known, l) })
}

// updateHaltRecord stores a halt, which may be nil, and more losses. It drops the losses at entries that
// have left the log.
func (s *Stage) updateHaltRecord(h *halt, losses ...fsm.Loss) error {
	old := s.haltRecord.Load()
	n := HaltRecord{Halt: h, GivenUp: old.GivenUp}
	for _, l := range slices.Concat(old.Losses, losses) {
		if l.Index > s.log.After && !n.has(l) {
			n.Losses = append(n.Losses, l)
		}
	}
	if n.Halt == old.Halt && slices.EqualFunc(n.Losses, old.Losses, sameLoss) {
		return nil
	}
	if err := n.write(s.State); err != nil {
		return finalError{err}
	}
	s.haltRecord.Store(&n)
	return nil
}

// setStuck sets what the stage reports as status.Stuck.
func (s *Stage) setStuck(stuck bool) error {
	if stuck {
		n := *s.haltRecord.Load()
		if err := n.giveUp(s.State, n.Halt.Entry); err != nil {
			return finalError{err}
		}
		s.haltRecord.Store(&n)
	}
	s.stuck.Store(stuck)
	return nil
}

// GaveUp is HaltRecord.GaveUp for the current note. Safe for concurrent use.
func (s *Stage) GaveUp(id []byte, index uint64) bool { return s.haltRecord.Load().GaveUp(id, index) }
