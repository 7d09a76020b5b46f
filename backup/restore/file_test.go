package restore

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/backup/branch"
)

// save writes an unencrypted snapshot with a date, and leaves nothing in the source's own store.
func (s *source) save(dir, name string, second int) (path string) {
	path = filepath.Join(dir, name)
	encrypted := file{File: branch.File{Path: s.snapshot(1000)}}
	_, err := encrypted.copyTo(s.t.Context(), path, s.key)
	must(s.t, err)
	must(s.t, os.Remove(encrypted.Path))
	must(s.t, os.Chtimes(path, at(second), at(second)))
	return path
}

func requestFor(t *testing.T, dirs ...string) Request {
	r := Request{Margin: Margin}
	for _, dir := range dirs {
		r.Stores = append(r.Stores, branch.Store{Store: storeAt(t, dir), Name: dir, Directory: dir})
	}
	return r
}

// wantOutcome looks for a text in the description or the error of a restore.
func wantOutcome(t *testing.T, r Request, want string) {
	t.Helper()
	var built Result
	plan, err := Choose(t.Context(), r)
	if err == nil {
		built, err = plan.Build(t.Context(), filepath.Join(t.TempDir(), "db"))
	}
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprint(built.Describe(at(0).Location()))
	}
	if !strings.Contains(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func target(path string) string { return fmt.Sprintf("Target: the snapshot %q", path) }

func TestFile_directory(t *testing.T) {
	s := newSource(t)
	dir := t.TempDir()
	r := requestFor(t, dir)
	wantOutcome(t, r, "no backups found")
	wantOutcome(t, r, "named *.db")

	s.put(1, "a")
	weekly := s.save(dir, "weekly.db", 9) // it was copied last
	s.put(2, "b")
	daily := s.save(dir, "daily.db", 2)
	must(t, os.WriteFile(daily+".part", []byte("unfinished"), 0o600))
	wantOutcome(t, r, target(daily))

	s.put(3, "c")
	must(t, os.Rename(s.snapshot(3), daily+".age"))
	wantOutcome(t, r, "no private key")
	r.KeyFile = s.key
	wantOutcome(t, r, target(daily+".age"))

	must(t, os.Truncate(daily, 100))
	wantOutcome(t, r, "cannot find the newest snapshot")
	r.File = weekly
	wantOutcome(t, r, target(weekly))
	wantOutcome(t, r, "does not account for unreadable files")
	wantOutcome(t, r, "users after the time of the snapshot (revision 2) are unknown")
	r.To = "10:42"
	wantOutcome(t, r, "--restore-to does not apply")
}

func TestFile_hostsWithOtherFilesAgree(t *testing.T) {
	s := newSource(t)
	dir := t.TempDir()
	r := requestFor(t, dir)
	r.File = s.save(dir, "weekly.db", 1)
	alone, err := Choose(t.Context(), r)
	must(t, err)

	s.put(2, "a")
	s.save(dir, "daily.db", 2)
	withNewerFile, err := Choose(t.Context(), r)
	must(t, err)
	if alone.Offer() != withNewerFile.Offer() {
		t.Errorf("the offers differ: %v and %v", alone.Offer(), withNewerFile.Offer())
	}
}

func TestFile_verified(t *testing.T) {
	s := newSource(t)
	dir := t.TempDir()
	path := s.save(dir, "daily.db", 1)
	content, err := os.ReadFile(path)
	must(t, err)

	r := requestFor(t, dir)
	plan, err := Choose(t.Context(), r)
	must(t, err)
	if text := plan.Offer().Text; !strings.HasSuffix(text, fmt.Sprintf("%x", sha256.Sum256(content))) {
		t.Errorf("the offer lacks the hash: %s", text)
	}

	s.put(2, "a")
	s.save(dir, "daily.db", 2)
	if _, err := plan.Build(t.Context(), filepath.Join(t.TempDir(), "db")); !strings.Contains(fmt.Sprint(err), "has changed") {
		t.Errorf("a file that was replaced: %v", err)
	}

	content[len(content)-1]++
	must(t, os.WriteFile(path, content, 0o600))
	wantOutcome(t, r, "expected checksum")

	must(t, os.Truncate(path, int64(len(content)-sha256.Size)))
	wantOutcome(t, r, "no trailing checksum")
}

// The systemd timer and --backup-to may use the same directory.
func TestFile_besideBackups(t *testing.T) {
	s := newSource(t)
	r := requestFor(t, s.dir)
	r.KeyFile = s.key
	s.snapshot(1)
	s.put(2, "a")
	path := s.save(s.dir, at(2).Format(timerLayout), 2)
	wantOutcome(t, r, target(path))

	s.put(3, "b")
	s.ship()
	wantOutcome(t, r, "(revision 3), starting from")
	must(t, os.WriteFile(filepath.Join(s.dir, "other.db"), nil, 0o600))
	wantOutcome(t, r, "ignored the snapshot files")

	r.File = path
	wantOutcome(t, r, "pass --restore-incarnation "+incarnation("a"))
	r.Selector = incarnation("b")
	wantOutcome(t, r, "remove the flag")
	r.Selector = incarnation("a")
	wantOutcome(t, r, "raised by 1000000001")
}

func TestFile_successor(t *testing.T) {
	s := newSource(t)
	dir := t.TempDir()
	destination := t.TempDir()
	path := s.save(dir, "daily.db", 1)
	r := requestFor(t, dir, destination)
	r.Former = &branch.Former{Incarnation: incarnation("b"), Ancestors: []string{incarnation("a")}}
	wantOutcome(t, r, "--restore-incarnation "+incarnation("a"))
	r.Former = &branch.Former{Incarnation: incarnation("a")}
	wantOutcome(t, r, target(path))

	must(t, branch.Claim{Predecessor: incarnation("a"), Revision: Margin, At: at(2)}.Put(t.Context(), r.Stores[1]))
	wantOutcome(t, r, "may be out of date")
	r.Copy = true
	wantOutcome(t, r, target(path))
}

func TestNewestFile_dates(t *testing.T) {
	for name, c := range map[string]struct {
		id             string
		second         int
		byName, refuse bool
	}{
		"copied later":        {id: "a", second: 2},
		"rolled back":         {id: "a", second: 2, byName: true, refuse: true},
		"a predecessor":       {id: "b"},
		"formed again, empty": {id: "b", second: 2, refuse: true},
	} {
		saved := func(id string, revision int64, second int) *file {
			f := branch.File{Record: branch.Record{ID: id}, End: branch.Mark{Revision: revision}, Date: at(second)}
			return &file{File: f, datedByName: c.byName}
		}

		high := saved("a", 9, 1)
		got, _, err := newestFile([]*file{saved(c.id, 1, c.second), high})
		if (err != nil) != c.refuse || (err == nil && got != high) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestFile_warnsOfNewerIgnoredFiles(t *testing.T) {
	s := newSource(t)
	s.snapshot(5)
	files := t.TempDir()
	named := s.save(files, "daily.db", 5)

	for _, c := range []struct {
		name         string
		size, second int
		warns        bool
	}{
		{"hourly.db.gz", 1000, 6, true},
		{"etcd-backup.tar.zst", 1000, 6, true},
		{at(6).Format(timerLayout) + ".gz", 1000, 1, true},
		{at(4).Format(timerLayout) + ".gz", 1000, 9, false},
		{"weekly.db.gz", 1000, 4, false},
		{"daily.db.sha256", 75, 6, false},
		{"hourly.db.part", 1000, 6, false},
		{".hidden", 1000, 6, false},
	} {
		for _, r := range []Request{requestFor(t, files), requestFor(t, s.dir), {File: named, Stores: requestFor(t, files).Stores}} {
			path := filepath.Join(r.Stores[0].Directory, c.name)
			must(t, os.WriteFile(path, make([]byte, c.size), 0o600))
			must(t, os.Chtimes(path, at(c.second), at(c.second)))

			plan, err := Choose(t.Context(), r)
			must(t, err)
			if got, want := strings.Contains(fmt.Sprint(plan.warnings), path), c.warns && r.File == ""; got != want {
				t.Errorf("%s with the file %q: got the warnings %q", path, r.File, plan.warnings)
			}
			must(t, os.Remove(path))
		}
	}
}
