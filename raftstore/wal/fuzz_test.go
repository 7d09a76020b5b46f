package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// closedLog returns the directory of a log with the entries 1 to 30, in several segments.
func closedLog(t testing.TB) string {
	dir := t.TempDir()
	s, err := Open(dir, Options{SegmentBytes: sectorSize})
	must(t, err)
	for first := uint64(1); first <= 30; first += 5 {
		err = errors.Join(err, s.StoreLogs(entries(first, first+4, 1)))
	}
	must(t, errors.Join(err, s.SetUint64([]byte("CurrentTerm"), 1), s.Close()))
	return dir
}

// A closed log with a damaged segment is rejected, or has all its entries.
func FuzzOpen_damagedSegment(tf *testing.F) {
	f := testfuzz.New(tf, 100)
	f.MaxAlloc = 4 * maxEntry
	dir := closedLog(f)
	paths, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
	for i := range paths {
		f.Add([]byte{0, 0, 36, 0}, uint8(i))
		f.Add([]byte{0, 1, 0, 8}, uint8(i))
	}

	f.Fuzz(func(t *testing.T, edits []byte, which uint8) {
		path := paths[int(which)%len(paths)]
		good, err := os.ReadFile(path)
		data := testfuzz.Edit(good, sectorSize, edits)
		must(t, errors.Join(err, os.WriteFile(path, data, 0o600)))
		defer func() { _ = os.WriteFile(path, good, 0o600) }()

		s, err := Open(dir, Options{ReadOnly: true})
		if err != nil {
			if !errors.Is(err, ErrCorrupt) || bytes.Equal(data, good) {
				t.Error(err)
			}
			return
		}
		defer s.Close()

		for _, want := range entries(1, 30, 1) {
			var got raft.Log
			if err := s.GetLog(want.Index, &got); err != nil || got.Term != want.Term || !bytes.Equal(got.Data, want.Data) {
				t.Fatalf("entry %d is %+v, %v", want.Index, got, err)
			}
		}
	})
}

// The list of segments is accepted only with the right checksum, and can then store a setting.
func FuzzReadList(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	dir := f.TempDir()
	const good = `{"NextSegmentID":1,"Segments":[{"ID":0,"BaseIndex":1,"CreateTime":"2030-01-02T03:04:05Z"}],"Stable":{"CurrentTerm":"AQ=="},"Reached":9}`
	f.Add([]byte(good), false)
	f.Add([]byte(good), true)
	f.Add([]byte(`{"Stable":null}`), true)

	f.Fuzz(func(t *testing.T, body []byte, correct bool) {
		summed := []byte(good)
		if correct {
			summed = body
		}
		raw := append(fmt.Appendf(nil, listHeader, crc32.Checksum(summed, castagnoli)), body...)
		must(t, os.WriteFile(filepath.Join(dir, listName), raw, 0o600))

		m, err := readList(dir)
		switch {
		case err != nil && (!errors.Is(err, ErrCorrupt) || string(body) == good):
			t.Error(err)
		case err == nil && (!bytes.Equal(body, summed) || m.stored.Stable == nil):
			t.Errorf("accepted as %+v", m.stored)
		}
	})
}
