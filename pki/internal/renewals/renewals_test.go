package renewals

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/ledger"
)

func TestSaver_restoresFileWithoutComputing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "renewals.json")
	var s Saver
	if err := s.Save(path, new(ledger.View)); err != nil {
		t.Fatal(err)
	}
	computed := &s.text[0]

	if err := durable.RemoveChecked(path); err != nil {
		t.Fatal(err)
	}
	if err := s.Save(path, new(ledger.View)); err != nil {
		t.Fatal(err)
	}

	if &s.text[0] != computed {
		t.Error("the list was computed again for the same revocations")
	}
	if list, err := Load(path); list == nil {
		t.Errorf("the file was not written again: %v", err)
	}
}
