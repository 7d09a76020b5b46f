package restore

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
)

func TestCheck(t *testing.T) {
	for name, tc := range map[string]struct {
		replacement func(s *source) []byte // for the last entry
		differs     bool
	}{
		"intact": {func(s *source) []byte { return s.pending[1].Data }, false},
		"another key": {func(s *source) []byte {
			o := newSource(s.t)
			o.put(1, "b")
			o.put(1, "b")
			o.put(1, "x")
			return o.pending[2].Data
		}, true},
		"a missing write": {func(s *source) []byte { s.pending[1].Type = 1; return nil }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSource(t)
			s.put(1, "a")
			s.ship()
			must(t, s.machine.Commit())

			data, err := os.ReadFile(s.machine.Path())
			must(t, err)
			path := filepath.Join(t.TempDir(), "db")
			sum := sha256.Sum256(data)
			must(t, os.WriteFile(path, append(data, sum[:]...), 0o600))

			s.put(2, "b")
			s.put(3, "c")
			s.pending[1].Data = tc.replacement(s)
			s.ship()
			want, err := s.machine.HashKV(0)
			must(t, err)

			store := storeAt(t, s.dir)
			c, err := segment.List(t.Context(), store)
			must(t, err)
			err = Check(t.Context(), path, segment.Reader{Store: store, KeyFile: s.key}, segment.Runs(c.Segments)[0], want)
			if errors.Is(err, backup.ErrDiffers) != tc.differs || (!tc.differs && err != nil) {
				t.Errorf("got %v", err)
			}
		})
	}
}
