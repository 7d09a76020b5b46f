package recovery

import (
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/datadir"
)

func TestRecover_foreignDatabase(t *testing.T) {
	cfg := lastOfThree(t, "")
	other := lastOfThree(t, "")
	if err := os.Rename(datadir.At(other.DataDir, "").StatePath(), datadir.At(cfg.DataDir, "").StatePath()); err != nil {
		t.Fatal(err)
	}
	if _, err := Recover(t.Context(), cfg, Options{}, zerolog.Nop()); err == nil || !strings.Contains(err.Error(), "database of another cluster") {
		t.Errorf("got %v", err)
	}
}

// The advice for a survivor of an unrelated cluster is to omit it. Here that would create a second cluster.
func TestRecover_survivorIsTheSuccessor(t *testing.T) {
	cfg := lastOfThree(t, "")
	r, err := Recover(t.Context(), cfg, Options{}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Survivors: []string{cfg.DataDir}}
	cfg.DataDir = r.Kept
	if _, err := Recover(t.Context(), cfg, o, zerolog.Nop()); err == nil || !strings.Contains(err.Error(), "already recovered") {
		t.Errorf("got %v", err)
	}
}
