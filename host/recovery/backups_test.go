package recovery

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// Nobody writes to the pipe with the credentials, so the destination is never contacted.
func TestRecover_backupsHang(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "credentials")
	testkit.Must(t, syscall.Mkfifo(pipe, 0o600))
	t.Cleanup(func() {
		if writer, err := os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			testkit.Must(t, writer.Close())
		}
	})

	backups := config.Config{BackupTo: "s3://backups?endpoint=" + unusedURL(t), BackupCredentialsFile: pipe}
	r, err := Recover(t.Context(), lastOfThree(t, ""), Options{Backups: backups, backupsTimeout: 100 * time.Millisecond}, zerolog.Nop())
	if err != nil || r.BackupsUnchecked == "" {
		t.Errorf("got %+v, %v", r, err)
	}
}
