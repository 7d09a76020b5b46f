package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// etcd 3.4 wrote testdata/v2-key.wal for one PUT to /v2/keys/k.
func TestSettings_v2Keys(t *testing.T) {
	t.Parallel()
	log, err := os.ReadFile("testdata/v2-key.wal")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	wal := filepath.Join(dir, "member", "wal")
	if err := os.MkdirAll(wal, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(wal, "0000000000000000-0000000000000000.wal"), log, 0o600); err != nil {
		t.Fatal(err)
	}

	const loss = "has keys of the v2 API"
	for _, place := range []string{"data-dir: " + dir, "wal-dir: " + wal} {
		if _, err := fromFile(t, place+"\nenable-v2: true"); err == nil || !strings.Contains(err.Error(), loss) {
			t.Errorf("%s: got %v", place, err)
		}
		if _, err := fromFile(t, place+"\nenable-v2: false"); err != nil {
			t.Errorf("%s, without the v2 API: %v", place, err)
		}
	}

	s, err := New(nil, []string{"ETCD_DATA_DIR=" + dir, "ETCD_ENABLE_V2=true"})
	if err != nil {
		t.Fatal(err)
	}
	if mistakes, _ := s.Report(); len(mistakes) != 1 || !strings.Contains(mistakes[0], loss) || s.DataLoss != mistakes[0] {
		t.Errorf("with the variable: got %q", mistakes)
	}
}
