package probe

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestCheckBackupsResume_warnsWhileItIsUnusable(t *testing.T) {
	share := filepath.Join(t.TempDir(), "share")
	h := &host.Host{Config: config.NewConfig()}
	h.Config.DataDir = t.TempDir()
	h.Config.BackupTo = "file://" + share + "/backups"

	testkit.Must(t, os.WriteFile(share, nil, 0o600))
	err := checkBackupsResume(t.Context(), h, access.User{})
	if err == nil {
		t.Fatal("no finding for a directory below a file")
	}
	testhealth.Provoked(t, "backups-unusable", health.DirectoryUnusable.From(err))

	testkit.Must(t, os.Remove(share))
	testkit.Must(t, checkBackupsResume(t.Context(), h, access.User{})) // the member creates it
}
