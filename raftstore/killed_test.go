//go:build interop

package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/wal"
	"github.com/conclave-kv/conclave/test/faultdisk/faultdisktest"
)

// An install ends when its intent is durably removed. If the intent is found again, and the log
// has entries behind the state, the install cannot be finished. The log may be on another disk,
// which syncs at other times.
func TestRecover_killedBeforeSync(t *testing.T) {
	disk := faultdisktest.Forgetful(t, "..")
	state := filepath.Join(disk.Path, "db")
	dir := filepath.Join(t.TempDir(), "wal")
	logs, err := wal.Open(dir, wal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := logs.Reset(100); err != nil {
		t.Fatal(err)
	}
	if err := logs.Close(); err != nil {
		t.Fatal(err)
	}

	for path, b := range map[string]string{state: "the state", state + intentSuffix: `{"index":100,"term":3,"size":9,"crc32c":1}`} {
		if err := durable.WriteFile(path, []byte(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Remove(state + intentSuffix); err != nil { // the last step, up to its sync
		t.Fatal(err)
	}

	restart := func() *wal.Log {
		t.Helper()
		if err := Recover(dir, state, zerolog.Nop()); err != nil {
			t.Fatal(err)
		}
		logs, err := wal.Open(dir, wal.Options{})
		if err != nil {
			t.Fatal(err)
		}
		return logs
	}

	logs = restart()
	var more []*raft.Log
	for i := uint64(101); i <= 105; i++ {
		more = append(more, &raft.Log{Index: i, Term: 3})
	}
	if err := errors.Join(logs.StoreLogs(more), logs.Close()); err != nil {
		t.Fatal(err)
	}

	faultdisktest.LosePower(t, disk)
	logs = restart()
	if last, _ := logs.LastIndex(); last != 105 {
		t.Errorf("the log ends at %d", last)
	}
	if err := logs.Close(); err != nil {
		t.Fatal(err)
	}
}

// A claim that was granted is still recorded after a power cut.
func TestClaims_killedBeforeSync(t *testing.T) {
	disk := faultdisktest.Forgetful(t, "..")
	path := filepath.Join(disk.Path, "claims.json")
	faultdisktest.ReplaceUnsynced(t, path, []byte(`{"7":"one"}`))
	c, err := LoadClaims(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.claim(7, "one"); err != nil {
		t.Fatal(err)
	}
	faultdisktest.LosePower(t, disk)
	if c, err = LoadClaims(path); err != nil {
		t.Fatal(err)
	}
	if err := c.claim(7, "two"); err == nil {
		t.Error("two data directories were granted one id")
	}
}
