package offline

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func restoreInto(dir string, data []byte, skipHash bool) error {
	path := filepath.Join(dir, "backup.db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return err
	}
	if _, err := InspectSnapshot(path); err != nil && !skipHash && !errors.Is(err, fsm.ErrNotSnapshot) {
		return fmt.Errorf("status: %w", err)
	}
	_, err := Restore(RestoreOptions{
		Snapshot: path, State: filepath.Join(dir, "db"), Log: filepath.Join(dir, "wal"), SkipHash: skipHash,
		Members: members(1),
	})
	return err
}

// Restore refuses a snapshot that was changed or cut at any place, and the error describes the
// damage. InspectSnapshot does too, if the file still has a checksum.
func TestRestore_refusesTampered(t *testing.T) {
	good := readFile(t, snapshotOf(t, "a", "b"))
	bodyLen := len(good) - sha256.Size
	flip := func(offset int) []byte {
		out := bytes.Clone(good)
		out[offset] ^= 1
		return out
	}

	files := map[string]struct {
		data []byte
		want string
	}{
		"flipped in a meta page": {flip(40), "is damaged: expected checksum"},
		"flipped in a page":      {flip(bodyLen / 2), "is damaged: expected checksum"},
		"flipped at the end":     {flip(bodyLen - 1), "is damaged: expected checksum"},
		"flipped in the trailer": {flip(bodyLen + 3), "is damaged: expected checksum"},
		"trailer gone":           {good[:bodyLen], "has no trailing checksum"},
		"trailer cut":            {good[:bodyLen+20], "has no trailing checksum"},
		"a page gone":            {good[4096:], "is damaged: expected checksum"},
		"something added":        {append(bytes.Clone(good), "more"...), "has no trailing checksum"},
		"empty":                  {nil, "has no trailing checksum"},
	}
	for size := 1; size < bodyLen; size += bodyLen / 40 {
		files[fmt.Sprintf("cut at %d", size)] = struct {
			data []byte
			want string
		}{good[:size], "has no trailing checksum"}
	}
	// A length of 32 more than a multiple of 512 suggests that the file ends with a checksum.
	files["cut where it looks whole"] = struct {
		data []byte
		want string
	}{good[:bodyLen-512*3+32], "is damaged: expected checksum"}

	for name, tt := range files {
		err := restoreInto(t.TempDir(), tt.data, false)
		if !errors.Is(err, fsm.ErrNotSnapshot) || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", name, err)
		}
	}

	for _, skipHash := range []bool{false, true} {
		if err := restoreInto(t.TempDir(), good, skipHash); err != nil {
			t.Errorf("whole, skip %v: %v", skipHash, err)
		}
	}

	for name, data := range map[string][]byte{"bare": good[:bodyLen], "flipped in the trailer": flip(bodyLen + 3)} {
		if err := restoreInto(t.TempDir(), data, true); err != nil {
			t.Errorf("%s, without looking at the checksum: %v", name, err)
		}
	}
	if err := restoreInto(t.TempDir(), good[:3*4096], true); !errors.Is(err, fsm.ErrNotSnapshot) {
		t.Errorf("three pages of it, without looking at the checksum: %v", err)
	}

	path := filepath.Join(t.TempDir(), "backup.db")
	for name, data := range map[string][]byte{"page": flip(bodyLen / 2), "trailer": flip(bodyLen + 3)} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err := InspectSnapshot(path); !errors.Is(err, fsm.ErrNotSnapshot) {
			t.Errorf("status of a snapshot with a flipped bit in the %s: %+v, %v", name, s, err)
		}
	}
}

// The restored member has the keys and their history, the new membership, and a log that
// continues after the state.
func TestRestore_createsStateAndLog(t *testing.T) {
	snapshot := snapshotOf(t, "a", "b", "a")
	before := readFile(t, snapshot)
	to := newFiles(t)

	var done, total int64
	got, err := Restore(RestoreOptions{
		Snapshot: snapshot, State: to.state, Log: to.log, Members: members(7, 8),
		Progress: func(d, all int64) { done, total = d, all },
	})
	testkit.Must(t, err)
	if got.Revision != 4 || got.Keys != 2 {
		t.Errorf("restored %+v, want 2 keys at revision 4", got)
	}
	if size := int64(len(before) - sha256.Size); done != size || total != size {
		t.Errorf("progress ended at %d of %d, want %d", done, total, size)
	}

	view := to.open(t)
	wantKeys(t, view, 0, "a b")
	wantKeys(t, view, 2, "a")
	if all := view.Members.All(); len(all) != 2 || all[0].ID != 7 || all[1].ID != 8 {
		t.Errorf("members: %+v", all)
	}

	if !bytes.Equal(readFile(t, snapshot), before) {
		t.Error("the snapshot was modified")
	}
}

func TestRestore_bumpCompactsHistory(t *testing.T) {
	to := newFiles(t)
	got, err := Restore(RestoreOptions{Snapshot: snapshotOf(t, "a", "b"), State: to.state, Log: to.log, Members: members(7), Bump: 100})
	testkit.Must(t, err)
	if view := to.open(t); got.Revision != 103 || got.Keys != 2 || view.KV.CompactRev() != 103 {
		t.Errorf("restored %+v, compacted at %d; want 2 keys, and both at revision 103", got, view.KV.CompactRev())
	}
}

// Initial members compare Origin to detect that they were restored from different snapshots.
func TestRestore_originIdentifiesData(t *testing.T) {
	origin := func(snapshot string) string {
		to := newFiles(t)
		got, err := Restore(RestoreOptions{Snapshot: snapshot, State: to.state, Log: to.log, Members: members(7, 8)})
		testkit.Must(t, err)
		return got.Origin
	}
	snapshot := snapshotOf(t, "a")
	if first, same, other := origin(snapshot), origin(snapshot), origin(snapshotOf(t, "b")); first != same || first == other {
		t.Errorf("origins: %s and %s of one snapshot, %s of another", first, same, other)
	}
}

func TestRestore_neverOverwritesState(t *testing.T) {
	existing := stoppedMember(t, []string{"keep"}, nil, 0)
	before := readFile(t, existing.state)
	_, err := Restore(RestoreOptions{Snapshot: snapshotOf(t, "a"), State: existing.state, Log: newFiles(t).log, Members: members(7)})
	if !errors.Is(err, os.ErrExist) || !bytes.Equal(readFile(t, existing.state), before) {
		t.Errorf("the existing state was not protected: %v", err)
	}
}

func TestRestore_stopsIfPrepareFails(t *testing.T) {
	to := newFiles(t)
	failed := errors.New("prepare failed")
	_, err := Restore(RestoreOptions{
		Snapshot: snapshotOf(t, "a"), State: to.state, Log: to.log, Members: members(7),
		Prepare: func(string) error { return failed },
	})
	if _, noLog := os.Stat(to.log); !errors.Is(err, failed) || !errors.Is(noLog, os.ErrNotExist) {
		t.Errorf("restore: %v; log: %v", err, noLog)
	}
}

func TestRestore_refusesCompressedFile(t *testing.T) {
	compressed := []byte("\x1f\x8b\x08\x00 data")
	if err := restoreInto(t.TempDir(), compressed, false); !errors.Is(err, fsm.ErrNotSnapshot) || !strings.Contains(err.Error(), "compressed or not a snapshot") {
		t.Errorf("restore: %v", err)
	}
	if err := restoreInto(t.TempDir(), compressed, true); !errors.Is(err, fsm.ErrNotSnapshot) {
		t.Errorf("restore without a checksum: %v", err)
	}
}
