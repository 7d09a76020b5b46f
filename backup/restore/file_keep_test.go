package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// rotate saves a snapshot as a schedule does, and checks the number of kept files.
func (s *source) rotate(dir, name string, second, want int) (kept []string) {
	s.t.Helper()
	part := s.save(dir, name+".part", second)
	kept, err := Protect(s.t.Context(), part, name, "daily*")
	must(s.t, err)
	must(s.t, os.Rename(part, filepath.Join(dir, name)))
	if len(kept) != want {
		s.t.Fatalf("kept %q, want %d files", kept, want)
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

	kept, err := Protect(t.Context(), lost.save(dir, target+".part", 2), target, "")
	if err != nil || len(kept) != 0 {
		t.Fatalf("a later snapshot of the same cluster: kept %q, error %v", kept, err)
	}

	kept, err = Protect(t.Context(), newSourceOf(t, "b").save(dir, target+".part", 3), target, "")
	if err != nil || len(kept) != 1 {
		t.Fatalf("a snapshot of another cluster: kept %q, error %v", kept, err)
	}
	_, err = os.Stat(filepath.Join(dir, "backup1.db"))
	must(t, err)
}
