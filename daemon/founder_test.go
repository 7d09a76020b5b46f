package daemon

import (
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
)

func TestBackups_unavailableStopsOnlyFounders(t *testing.T) {
	c := config.NewConfig()
	c.DataDir = t.TempDir()
	c.BackupTo = t.TempDir()
	c.BackupEncryptTo = []string{filepath.Join(t.TempDir(), "unmounted.pub")}
	c.InitialClusterState = config.ClusterStateAuto

	for _, joins := range []bool{true, false} {
		h, err := host.New(c, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		b := &backups{host: h}
		if err := b.checkBackups(t.Context()); err != nil {
			t.Fatalf("before the decision: %v", err)
		}

		h.ID.Joining = joins
		if err := b.checkFounder(t.Context()); (err == nil) != joins {
			t.Errorf("joins %t: got %v", joins, err)
		}
	}
}
