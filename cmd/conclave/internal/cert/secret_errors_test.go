package cert

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestExplainSecretWrite_endsOnlyATrial(t *testing.T) {
	dir := t.TempDir()
	usual := filepath.Join(dir, "cluster.secret")
	explain := func(out string) string { return explainSecretWrite(fs.ErrExist, out, usual, dir).Error() }

	if got := explain(usual); strings.Contains(got, "mv ") || !strings.Contains(got, "End a trial") {
		t.Errorf("without a member: %s", got)
	}

	testkit.Must(t, os.Mkdir(filepath.Join(dir, "member"), 0o700))
	got := explain(usual)
	keep, reset, move := strings.Index(got, "keep it"), strings.Index(got, "--forget-cluster"), strings.Index(got, "mv --backup")
	if keep < 0 || reset < keep || move < reset || strings.Contains(got, "--yes") {
		t.Errorf("with a trial: %s", got)
	}
	if got := explain("other.secret"); got != fs.ErrExist.Error() {
		t.Errorf("for another file: %s", got)
	}
}
