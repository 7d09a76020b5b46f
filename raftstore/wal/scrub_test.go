package wal

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func unpaced(int) error { return nil }

func TestLog_Repair(t *testing.T) {
	inEntry := func(t *testing.T, path string) { t.Helper(); flip(t, path, 200) }
	for name, c := range map[string]struct {
		file   int // of the sorted names: three segments, from entries 1, 12 and 23 on, and the list
		damage func(t *testing.T, path string)
		cached bool
		keep   uint64
		first  uint64 // afterwards; 0: the log fails
	}{
		"vote":            {3, func(t *testing.T, path string) { t.Helper(); flip(t, path, 60) }, false, 0, 1},
		"header":          {1, func(t *testing.T, path string) { t.Helper(); flip(t, path, 9) }, false, 0, 1},
		"removed file":    {2, func(_ *testing.T, path string) { os.Remove(path) }, false, 0, 1},
		"truncated file":  {2, func(_ *testing.T, path string) { _ = os.Truncate(path, 100) }, true, 0, 1},
		"entry in memory": {1, inEntry, true, 0, 1},
		"covered entry":   {1, inEntry, false, 13, 13},
		"covered segment": {0, inEntry, false, 20, 12},
		"uncovered entry": {1, inEntry, false, 12, 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpenSmall(t, dir)
			want := randomEntries(rand.New(rand.NewPCG(1, 1)), 1, 27, 330)
			if !c.cached {
				s.cache.limit = 0
			}

			for _, l := range want[:26] {
				must(t, s.StoreLog(l))
			}
			names, _ := filepath.Glob(filepath.Join(dir, "*"))
			if err := errors.Join(s.SetUint64(keyLastVoteTerm, 3), s.Scrub(unpaced)); err != nil || len(names) != 4 || tailOf(t, dir).BaseIndex != 23 {
				t.Fatal(names, err)
			}

			c.damage(t, names[c.file])
			damage := s.Scrub(unpaced)
			if !errors.Is(damage, ErrCorrupt) {
				t.Fatalf("the scrub returned %v", damage)
			}

			_, err := s.Repair(damage, c.keep)
			if c.first == 0 {
				if !errors.Is(err, ErrCorrupt) || s.StoreLog(want[26]) == nil {
					t.Fatalf("the log continues after %v", err)
				}
				return
			}
			must(t, errors.Join(err, s.StoreLog(want[26]), s.Scrub(unpaced)))

			s.disk.(*files).rotation.Wait()
			killed := t.TempDir()
			must(t, os.RemoveAll(filepath.Join(dir, damagedDirName)))
			copyTree(t, dir, killed)

			for _, logs := range []*Log{s, mustOpenSmall(t, killed)} {
				vote, _ := logs.GetUint64(keyLastVoteTerm)
				if first, last, _ := logs.Span(); first != c.first || last != 27 || vote != 3 {
					t.Fatalf("entries %d to %d, vote in term %d", first, last, vote)
				}
				for _, l := range want[c.first-1:] {
					var got raft.Log
					if err := logs.disk.GetLog(l.Index, &got); err != nil || !sameEntry(&got, l) {
						t.Fatalf("entry %d: %v", l.Index, err)
					}
				}
			}
		})
	}
}

// Appends, conflicts and truncations during a scrub are not damage.
func TestLog_Scrub_whileChanged(t *testing.T) {
	s := mustOpenSmall(t, t.TempDir())
	rng := rand.New(rand.NewPCG(1, 1))
	next := uint64(1)
	write := func(n int) (err error) {
		for range n {
			err = errors.Join(err, s.StoreLogs(randomEntries(rng, next, next, 900)))
			next++
		}
		return err
	}

	must(t, write(14))
	for range 3 {
		read := 0
		err := s.Scrub(func(bytes int) error {
			read += bytes
			next -= 2
			return errors.Join(s.DeleteRange(next, next+1), write(8), s.DeleteRange(1, s.Begin()+5))
		})
		if err != nil || read == 0 {
			t.Fatalf("read %d bytes: %v", read, err)
		}
	}

	if err := s.Scrub(func(int) error { return errQuit }); !errors.Is(err, errQuit) {
		t.Errorf("an interrupted scrub returned %v", err)
	}
}
