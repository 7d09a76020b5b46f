package restore

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// rotate saves a snapshot as a schedule does, and checks the number of kept files.
func (s *source) rotate(dir, name string, second, want int) (kept []string) {
	s.t.Helper()
	part := s.save(dir, name+".part", second)
	return replace(s.t, part, "daily*", want)
}

// replace gives a complete snapshot its name, and checks the number of kept files.
func replace(t *testing.T, part, pattern string, want int) (kept []string) {
	t.Helper()
	path := strings.TrimSuffix(part, ".part")
	must(t, Protect(t.Context(), part, filepath.Base(path), pattern))
	must(t, os.Rename(part, path))

	kept, err := Release(t.Context(), path)
	must(t, err)
	if len(kept) != want {
		t.Fatalf("kept %q, want %d files", kept, want)
	}
	return kept
}

func TestProtect_lostCluster(t *testing.T) {
	lost := newSource(t)
	empty := newSourceOf(t, "b")
	dir := t.TempDir()
	lost.rotate(dir, "daily1.db", 1, 0)
	lost.put(2, "a")
	lost.rotate(dir, "daily2.db", 2, 0)

	r := requestFor(t, dir)
	var kept []string
	for second := 3; second < 6; second++ { // its revision overtakes that of the lost cluster
		kept = empty.rotate(dir, "daily2.db", second, 1)
		wantOutcome(t, r, "cannot tell whether")
		empty.put(second, "b")
	}

	r.File = kept[0]
	wantOutcome(t, r, "Source: incarnation "+incarnation("a")+" "+target(kept[0])+" (revision 2,")
}

func TestProtect_rollback(t *testing.T) {
	s := newSource(t)
	dir := t.TempDir()
	s.put(1, "a")
	s.rotate(dir, "daily.db", 1, 0)
	newSource(t).rotate(dir, "daily.db", 2, 1)
	wantOutcome(t, requestFor(t, dir), "cannot tell whether")
}

func TestProtect_unreadable(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"daily.db": "damaged", "daily2.db": "", "other.db": "unrelated"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	if kept := newSource(t).rotate(dir, "daily.db", 1, 1); !strings.HasSuffix(kept[0], "-daily.db") {
		t.Errorf("kept %q", kept)
	}
}

// The target needs no pattern, even if its name looks like one. Files beside it stay as they are.
func TestProtect_target(t *testing.T) {
	const target = "backup[1].db"
	dir := t.TempDir()
	lost := newSource(t)
	lost.save(dir, "backup1.db", 1)
	lost.save(dir, target, 1)

	replace(t, lost.save(dir, target+".part", 2), "", 0)
	replace(t, newSourceOf(t, "b").save(dir, target+".part", 3), "", 1)
	_, err := os.Stat(filepath.Join(dir, "backup1.db"))
	must(t, err)
}

func TestRelease_clustersShareName(t *testing.T) {
	dir := t.TempDir()
	newSourceOf(t, "c").rotate(dir, "s.db", 0, 0) // it is lost afterwards
	a := newSource(t)
	b := newSourceOf(t, "b")
	lost := a.rotate(dir, "s.db", 0, 1)[0]

	for second := 1; second < 4; second++ {
		for _, s := range []*source{b, a} {
			s.put(second, "k")
			if kept := s.rotate(dir, "s.db", second, 2); !slices.Contains(kept, lost) {
				t.Fatalf("kept %q, without %q", kept, lost)
			}
		}
	}
}

// A cluster that was rolled back passes the revision of the kept file again, but lacks its data.
func TestRelease_rollback(t *testing.T) {
	dir := t.TempDir()
	before := newSource(t)
	before.put(1, "lost")
	before.rotate(dir, "s.db", 1, 0)
	newSourceOf(t, "b").rotate(dir, "s.db", 2, 1)

	after := newSource(t)
	for second := 3; second < 6; second++ {
		after.rotate(dir, "s.db", second, 2)
		after.put(second, "other")
	}
}

func TestRelease_onlyOwnFiles(t *testing.T) {
	dir := t.TempDir()
	s := newSource(t)
	s.save(dir, keptPrefix+"r1-0123456789abcdef"+lastSuffix, 1)
	s.put(2, "k")
	s.rotate(dir, "s.db", 2, 1)
}

// etcd's snapshots have no incarnation, and its members can be replaced.
func TestRelease_etcd(t *testing.T) {
	dir := t.TempDir()
	s := newSource(t)
	save := func(want int, members ...string) {
		t.Helper()
		s.put(1, "k")
		part := s.save(dir, "s.db.part", 1)
		rewriteAsEtcd(t, part, members)
		replace(t, part, "", want)
	}

	save(0, "a1", "a2")
	save(0, "a2", "a3")
	for range 2 {
		save(1, "b1")
		save(1, "a2", "a3")
	}
}

func rewriteAsEtcd(t *testing.T, path string, members []string) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	must(t, os.Truncate(path, info.Size()-sha256.Size))

	db, err := bbolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, db.Update(func(tx *bbolt.Tx) error {
		var others [][]byte
		must(t, tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
			if bytes.HasPrefix(name, []byte("conclave")) || string(name) == "members" {
				others = append(others, bytes.Clone(name))
			}
			return nil
		}))
		for _, name := range others {
			must(t, tx.DeleteBucket(name))
		}

		rows, err := tx.CreateBucket([]byte("members"))
		must(t, err)
		for _, id := range members {
			must(t, rows.Put([]byte(id), []byte("{}")))
		}
		return nil
	}))
	must(t, db.Close())
}

func TestProtect_compressedInPlace(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s.db")
	s := newSource(t)
	for second := range 3 {
		s.put(second, "k")
		s.rotate(dir, "s.db", second, 0)

		content, err := os.ReadFile(path)
		must(t, err)
		var zipped bytes.Buffer
		w := gzip.NewWriter(&zipped)
		_, err = w.Write(content)
		must(t, errors.Join(err, w.Close()))
		must(t, os.WriteFile(path, zipped.Bytes(), 0o600))
	}

	newSourceOf(t, "b").rotate(dir, "s.db", 3, 1)
	if all, err := os.ReadDir(dir); err != nil || len(all) != 2 {
		t.Errorf("files %v, error %v", all, err)
	}
}

func TestProtect_unreadableAreBounded(t *testing.T) {
	dir := t.TempDir()
	s := newSource(t)
	encrypt := func(name string, second int) {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("encrypted"), 0o600))
		must(t, os.Chtimes(filepath.Join(dir, name), at(second), at(second)))
	}
	for i := range maxUnreadable {
		encrypt("a-s.db", i)
		s.rotate(dir, "a-s.db", i, i+1)
	}

	encrypt("a-s.db", maxUnreadable)
	if err := Protect(t.Context(), s.save(dir, "a-s.db.part", 0), "a-s.db", ""); !problem.Is(err, "too-many-kept") {
		t.Errorf("beyond the limit: %v", err)
	}

	encrypt("s.db", 0)
	s.rotate(dir, "s.db", 0, maxUnreadable+1)
}
