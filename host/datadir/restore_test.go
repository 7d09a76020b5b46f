package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

// A restore that was killed between its two renames can be repeated. CAs that no restore has
// placed are never removed.
func TestRestore_interruptedAfterPlacingCAs(t *testing.T) {
	for name, c := range map[string]struct {
		dirs    []string
		refused bool
	}{
		"interrupted":          {[]string{"pki", restoreDir}, false},
		"CAs alone":            {[]string{"pki"}, true},
		"a member, and debris": {[]string{"pki", memberDir, restoreDir}, true},
	} {
		d := At(t.TempDir(), "")
		for _, dir := range c.dirs {
			if err := os.Mkdir(filepath.Join(d.Path, dir), 0o700); err != nil {
				t.Fatal(err)
			}
		}

		if err := d.checkEmpty(); (err != nil) != c.refused || exists(d.PKIPath()) != c.refused {
			t.Errorf("%s: error %v, CAs left: %v", name, err, exists(d.PKIPath()))
		}
	}
}
