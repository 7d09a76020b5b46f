package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Every small file of a data directory is restored after a flipped bit. Package durable tests all
// other forms of damage.
func TestDamage_smallFiles(t *testing.T) {
	for name, o := range map[string]testcluster.Options{"built-in CA": {Secure: true}, "self-signed": {AutoTLS: true}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				m := testcluster.Start(t, 1, o).Members[0]
				// The member records this shortly after it is ready. If it did so after the repair, the file would differ.
				testkit.UntilNoError(t, time.Minute, "the incarnation ID in the identity", func() error {
					text, err := os.ReadFile(filepath.Join(m.Dir, "member", "identity.json"))
					if err == nil && !bytes.Contains(text, []byte(`"incarnation"`)) {
						err = errors.New("not recorded")
					}
					return err
				})

				m.Stop()
				originals := flipSmallFiles(t, m.Dir)
				launchAll(m)

				for path, want := range originals {
					got, err := os.ReadFile(path)
					if filepath.Base(path) == "identity.json" { // each start adds its ID, and is counted
						starts := regexp.MustCompile(`"starts": ".*"|\s*"start_count": \d+,`)
						got, want = starts.ReplaceAll(got, nil), starts.ReplaceAll(want, nil)
					}
					if !bytes.Equal(got, want) && filepath.Base(path) != "mirror.pb" { // a running member updates that
						t.Errorf("%s was not restored: %v", path, err)
					}
				}

				text, err := os.ReadFile(filepath.Join(m.Dir, "member", "repairs.json"))
				if !bytes.Contains(text, fmt.Appendf(nil, `"totals":{"file":%d}`, len(originals))) {
					t.Errorf("want %d repairs, got %s, %v", len(originals), text, err)
				}
			})
		})
	}
}

// flipSmallFiles flips a bit in each file except the log, the database, the copies and the history of
// repairs. It returns what the files contained.
func flipSmallFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	originals := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err == nil && (d.Name() == "wal" || d.Name() == "snap"):
			return fs.SkipDir
		case err == nil && d.Name() == "addresses.json": // a cache
			return nil
		case err != nil || d.IsDir() || strings.HasPrefix(d.Name(), ".") || d.Name() == "repairs.json":
			return err
		}

		if originals[path], err = os.ReadFile(path); len(originals[path]) == 0 {
			return errors.Join(err, fmt.Errorf("%s is empty", path))
		}
		flipped := bytes.Clone(originals[path])
		flipped[len(flipped)/2] ^= 1
		return os.WriteFile(path, flipped, 0o600)
	})

	if err != nil || len(originals) < 4 {
		t.Fatalf("%d files, %v", len(originals), err)
	}
	return originals
}
