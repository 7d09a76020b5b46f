package fsm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCommitTwice_survivesEitherMetaPage(t *testing.T) {
	for page := range 2 {
		path := filepath.Join(t.TempDir(), "db")
		m := openMachine(t, path)
		m.Configure(1, 1, members(1))
		m.Publish()
		failed := m.CommitTwice()
		content, err := os.ReadFile(path)
		if err := errors.Join(failed, err, m.Close()); err != nil {
			t.Fatal(err)
		}

		const checksumOffset = 72
		content[page*os.Getpagesize()+checksumOffset] ^= 1
		if err := os.WriteFile(path+".damaged", content, 0o600); err != nil {
			t.Fatal(err)
		}

		if got, err := Inspect(path + ".damaged"); err != nil || got.Index != 1 {
			t.Errorf("with meta page %d damaged, the file is at entry %d: %v", page, got.Index, err)
		}
	}
}
