package raftstore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// dirContents returns the name, the content and the time of change of every file of a directory.
func dirContents(t *testing.T, dir string) string {
	t.Helper()

	var out string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		info, err := d.Info()
		out += fmt.Sprintf("%s %x %v\n", path, sha256.Sum256(data), info.ModTime())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Inspect finds all entries in the log of a stopped member, with few files or many, and changes
// nothing.
func TestInspect_changesNothing(t *testing.T) {
	for name, entries := range map[string]int{"one file": 5, "many files": 400} {
		t.Run(name, func(t *testing.T) {
			live := t.TempDir()
			dir := t.TempDir()
			w := smallLog(t, live)

			conf := raft.EncodeConfiguration(encodeConfiguration(singleMember()))
			testkit.Must(t, w.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: conf}))
			for i := 2; i <= entries; i++ {
				testkit.Must(t, w.StoreLog(&raft.Log{Index: uint64(i), Term: 3, Data: bytes.Repeat([]byte("x"), 100), Extensions: wal.RecordCommit(uint64(i - 1))}))
			}
			testkit.Must(t, w.SetUint64(keyCurrentTerm, 4))
			testkit.Must(t, w.SetUint64(keyLastVoteTerm, 3))
			testkit.Must(t, w.Set(keyLastVoteCand, []byte(serverID(0xabc))))
			copyTree(t, live, dir) // as a crash leaves it

			before := dirContents(t, dir)
			r, err := Inspect(dir)
			if err != nil {
				t.Fatal(err)
			}
			if after := dirContents(t, dir); after != before {
				t.Errorf("before\n%safter\n%s", before, after)
			}

			l := r.Log
			if l.FirstIndex != 1 || l.LastIndex != uint64(entries) || l.LastTerm != 3 || l.Bytes == 0 || r.Term != 4 || r.VotedFor != "abc" ||
				r.VotedTerm != 3 || r.CommitIndex != uint64(entries-1) || r.Membership.GetIndex() != 1 || len(r.Membership.GetServers()) != 1 || len(r.Troubles) != 0 {
				t.Errorf("report %v", r)
			}
			if entries > 100 && l.Segments < 3 {
				t.Errorf("%d files", l.Segments)
			}
		})
	}
}

// smallLog opens a log with small files.
func smallLog(t *testing.T, dir string) *wal.Log {
	t.Helper()
	logs, err := wal.Open(dir, wal.Options{SegmentBytes: 4 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { logs.Close() })
	return logs
}

func TestInspect_noLog(t *testing.T) {
	if _, err := Inspect(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

// Only opening the log for writing erases a torn write.
func TestInspect_tornWrite(t *testing.T) {
	live := t.TempDir()
	dir := t.TempDir()
	logs := smallLog(t, live)
	data := bytes.Repeat([]byte("x"), 700)
	if err := logs.StoreLogs([]*raft.Log{{Index: 1, Data: data}, {Index: 2, Data: data}}); err != nil {
		t.Fatal(err)
	}
	copyTree(t, live, dir)

	if err := logs.StoreLogs([]*raft.Log{{Index: 3, Data: data}, {Index: 4, Data: data}}); err != nil {
		t.Fatal(err)
	}

	files, err := filepath.Glob(filepath.Join(live, "*.wal"))
	if err != nil || len(files) != 1 {
		t.Fatalf("%v: %v", files, err)
	}
	written, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	clear(written[2048:]) // in the middle of the second write
	if err := os.WriteFile(filepath.Join(dir, filepath.Base(files[0])), written, 0o600); err != nil {
		t.Fatal(err)
	}

	before := dirContents(t, dir)
	r, err := Inspect(dir)
	if err != nil {
		t.Fatal(err)
	}
	if after := dirContents(t, dir); after != before {
		t.Errorf("before\n%safter\n%s", before, after)
	}
	if r.Log.LastIndex != 2 || len(r.Troubles) != 0 {
		t.Errorf("report %v", r)
	}
}
