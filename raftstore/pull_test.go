package raftstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// damagedMember returns a directory with the state "damaged", and the entries 4 to 10 of term 2, which
// record 7 as committed. The member has voted in term 3.
func damagedMember(t *testing.T, step func(string)) (dir string, logs *wal.Log) {
	t.Helper()
	dir = t.TempDir()
	logs = tracedLog(t, filepath.Join(dir, "wal"), nil)
	err := logs.Reset(3)
	for index := uint64(4); index <= 10 && err == nil; index++ {
		err = logs.StoreLog(&raft.Log{Index: index, Term: 2, Extensions: wal.RecordCommit(min(index-1, 7))})
	}

	for _, err := range []error{
		err, logs.SetUint64(keyCurrentTerm, 3), logs.Set([]byte("vote"), []byte("b")), logs.Close(),
		os.MkdirAll(filepath.Dir(statePath(dir)), 0o700),
		os.WriteFile(statePath(dir), []byte("damaged"), 0o600), os.WriteFile(statePath(dir)+".new", []byte("new"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}

	logs = tracedLog(t, filepath.Join(dir, "wal"), step)
	t.Cleanup(func() { _ = logs.Close() })
	return dir, logs
}

func TestAdopt_crashAnywhere(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		index, term           uint64
		after, last, wantTerm uint64 // of the log afterwards
	}{
		"just before the log":   {3, 2, 3, 10, 3},
		"within the log":        {8, 2, 3, 10, 3},
		"conflicts with a tail": {9, 3, 9, 9, 3},
		"beyond the log":        {20, 5, 20, 20, 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			points := &crashRecorder{t: t}
			dir, logs := damagedMember(t, points.capture)
			points.from = dir

			points.setRecording(true)
			if _, err := adopt(logs, statePath(dir), &Replacement{Path: statePath(dir) + ".new", Index: c.index, Term: c.term}, points.capture); err != nil {
				t.Fatal(err)
			}
			points.capture("the end")
			points.setRecording(false)

			state := ""
			for _, p := range points.points {
				var log LogExtent
				var term uint64
				state, log, term = afterCrash(t, p.dir)
				aside, _ := os.ReadFile(statePath(p.dir) + damagedSuffix)

				old := state == "damaged" && log.After == 3 && log.Last == 10
				replaced := state == "new" && log.After == c.after && log.Last == c.last && term == c.wantTerm && string(aside) == "damaged"
				if !old && !replaced {
					t.Errorf("%s: state %q, log %+v, term %d, set aside %q", p.name, state, log, term, aside)
				}
			}
			if state != "new" {
				t.Errorf("the state is %q at the end", state)
			}
		})
	}
}

// afterCrash recovers a directory, and checks that the vote is still there.
func afterCrash(t *testing.T, dir string) (state string, log LogExtent, term uint64) {
	t.Helper()
	if err := Recover(filepath.Join(dir, "wal"), statePath(dir), zerolog.Nop()); err != nil {
		t.Fatal(err)
	}
	logs := tracedLog(t, filepath.Join(dir, "wal"), nil)
	term, _ = logs.GetUint64(keyCurrentTerm)
	vote, _ := logs.Get([]byte("vote"))
	if err := logs.Close(); err != nil || string(vote) != "b" {
		t.Fatalf("vote %q: %v", vote, err)
	}
	log, err := Extent(filepath.Join(dir, "wal"), statePath(dir))
	if err != nil {
		t.Fatal(err)
	}
	raw, _ := os.ReadFile(statePath(dir))
	return string(raw), log, term
}

func TestAdopt_refuses(t *testing.T) {
	for name, c := range map[string]struct {
		state    Replacement
		diverged bool
		want     string
	}{
		"a gap before the log":      {state: Replacement{Index: 2, Term: 2}, want: "log starts after"},
		"another committed entry":   {state: Replacement{Index: 6, Term: 3}, want: "does not continue"},
		"another history":           {state: Replacement{Index: 20, Term: 4, history: termHistory{{Term: 4, First: 6, Last: 20}}}, want: "does not continue"},
		"a member that has stopped": {state: Replacement{Index: 8, Term: 2}, diverged: true, want: "diverged"},
	} {
		dir, logs := damagedMember(t, nil)
		if c.diverged {
			if err := logs.Set(keyDiverged, []byte(`{"committed":7}`)); err != nil {
				t.Fatal(err)
			}
		}

		c.state.Path = statePath(dir) + ".new"
		_, err := adopt(logs, statePath(dir), &c.state, nil)
		state, _ := os.ReadFile(statePath(dir))
		if last, _ := logs.LastIndex(); err == nil || !strings.Contains(err.Error(), c.want) || string(state) != "damaged" || last != 10 {
			t.Errorf("%s: state %q, log up to %d: %v", name, state, last, err)
		}
	}
}

// haltedMachine has halted at its first command.
type haltedMachine struct{ Machine }

func (haltedMachine) Command(_, _ uint64, _ int64, _ []byte) {}
func (haltedMachine) Publish()                               {}
func (haltedMachine) Applied() uint64                        { return 0 }
func (haltedMachine) Halted() error                          { return os.ErrInvalid }

// A linearizable read waits for this report, and would otherwise miss a committed write.
func TestSetAside_keepsTheEarlierFileIfStatFails(t *testing.T) {
	state := statePath(t.TempDir())
	testkit.Must(t, os.Symlink(state, state)) // a loop
	testkit.Must(t, os.WriteFile(state+damagedSuffix, []byte("earlier"), 0o600))

	if _, err := SetAside(state); err == nil {
		t.Error("a file that cannot be examined was set aside")
	}
	if got, err := os.ReadFile(state + damagedSuffix); string(got) != "earlier" {
		t.Errorf("the earlier damaged file has %q, %v", got, err)
	}
}

func TestApplier_haltedMachineReportsNothing(t *testing.T) {
	a := &applier{
		machine:      haltedMachine{},
		awaitDurable: func(uint64) error { return nil },
		onCommit:     func(index uint64) { t.Errorf("entry %d counts as applied", index) },
	}
	a.ApplyBatch([]*raft.Log{{Index: 1, Term: 1}})
}
