package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/raftstore"
)

// InspectRollback returns start.Evidence.Rollback. It reads the whole log, and changes nothing.
func (h *Host) InspectRollback(record start.Record) start.Rollback {
	committed, err := h.lastCommit()
	if err != nil {
		return start.Rollback{Failure: err.Error()}
	}
	return start.Rollback{Committed: committed, Healings: len(recentHealings(record, h.Now()))}
}

func (h *Host) lastCommit() (*start.Commit, error) {
	r, err := h.Dir.Inspect(h.Recorded())
	if err != nil {
		return nil, err
	}
	if len(r.Troubles) > 0 {
		return nil, errors.New(strings.Join(r.Troubles, "; "))
	}

	term, began, err := raftstore.InspectTerm(h.Dir.WAL, r.CommitIndex)
	if err != nil {
		return nil, err
	}
	if r.CommitIndex == r.StateIndex { // the entry may have been compacted from the log
		term = cmp.Or(term, r.StateTerm)
	}
	return &start.Commit{Index: r.CommitIndex, Term: term, Began: began}, nil
}

// recentHealings returns the healings within the window, on either side of now: the clock may have been wrong.
func recentHealings(record start.Record, now time.Time) []time.Time {
	return slices.DeleteFunc(slices.Clone(record.Healed), func(t time.Time) bool { return now.Sub(t).Abs() >= start.HealingWindow })
}

// SetRollbackAside carries out start.Heal. It first counts the healing in the host record, because the next
// rollback would undo a count in the data directory.
func (h *Host) SetRollbackAside(record start.Record) (datadir.Aside, error) {
	if _, err := h.Dir.PlanAside(); err != nil { // a directory that cannot be moved must not use up the limit
		return datadir.Aside{}, err
	}

	path := record.Path
	now := h.Now()
	record.Path = ""
	record.Healed = append(recentHealings(record, now), now.UTC())
	if err := h.writeMembership(path, &record); err != nil {
		return datadir.Aside{}, fmt.Errorf("update the host record: %w", err)
	}
	return h.Dir.SetAside()
}
