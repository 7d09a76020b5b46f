package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// intentSuffix ends the name of the intent's file.
const intentSuffix = ".install"

// intent describes the staged file that is about to replace the state. While its file exists,
// the state file may be the old or the new one, and the log may be complete or empty. Recover
// then finishes the install.
type intent struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Size  int64  `json:"size"`
	Sum   uint32 `json:"crc32c"`
}

// swap replaces the state file by a staged one.
type swap struct {
	state    string
	log      swapLog
	prepared Prepared
	term     uint64 // of the leader that sent it
	intent   intent

	intentWritten bool         // an intent may be on disk
	drain         func() error // closes the replaced state file; nil until the new state is installed
}

// swapLog is the log as an install needs it.
type swapLog interface {
	GetUint64(key []byte) (uint64, error)
	SetUint64(key []byte, value uint64) error
	Reset(after uint64) error
}

// step is one step of a swap. After a crash it is either done or not done.
type step struct {
	name string
	do   func() error
}

// runSteps does steps in order, up to the first that fails. It calls after with the name of each
// finished step, for tests. after may be nil.
func runSteps(steps []step, after func(name string)) error {
	for _, s := range steps {
		if err := s.do(); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		if after != nil {
			after(s.name)
		}
	}
	return nil
}

// prepareSteps returns the steps before the swap. They may fail without harm. First the leader's
// term is stored, because a state from that term must not be installed without it. Then the
// intent is written.
func (s *swap) prepareSteps() []step {
	return []step{
		{"make the term known", s.raiseTerm},
		{"write the intent", s.writeIntent},
	}
}

func (s *swap) raiseTerm() error {
	if term, err := s.log.GetUint64(keyCurrentTerm); err == nil && term >= s.term {
		return nil
	}
	return s.log.SetUint64(keyCurrentTerm, s.term)
}

func (s *swap) writeIntent() error {
	raw, err := json.Marshal(s.intent)
	if err != nil {
		return err
	}
	s.intentWritten = true
	return durable.WriteChecked(s.state+intentSuffix, raw, 0o600)
}

// rollback undoes a failed announce. If that fails too, it is unknown what is on the disk, and
// the process must exit.
func (s *swap) rollback() error {
	if !s.intentWritten {
		return nil
	}
	if err := s.removeIntent(); err != nil {
		return fmt.Errorf("take back the intent to install: %w", err)
	}
	s.intentWritten = false
	return nil
}

// steps returns the steps after the intent. Recover may repeat each of them, so each must allow
// that.
func (s *swap) steps() []step {
	steps := []step{
		{"rename the staged file", func() error { return os.Rename(s.state+stagedSuffix, s.state) }},
		{"sync the directory", s.syncDir},
		{"empty the log", func() error { return s.log.Reset(s.intent.Index) }},
	}
	if s.prepared != nil {
		steps = append(steps, step{"take the state over", func() error {
			s.drain = s.prepared.Install()
			return nil
		}})
	}
	// Entries may be appended only after this step. Otherwise Recover could find the intent and
	// empty the log again.
	return append(steps, step{"remove the intent", s.removeIntent})
}

func (s *swap) syncDir() error { return durable.SyncDir(filepath.Dir(s.state)) }

func (s *swap) removeIntent() error {
	return errors.Join(durable.RemoveChecked(s.state+intentSuffix), s.syncDir())
}
