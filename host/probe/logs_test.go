package probe

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

// A log that cannot be written is a failure if a start needs it, and otherwise a warning. test/sidefaults compares
// these findings with real starts.
func TestCheckLogs_severity(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing", "log")
	for _, tt := range []struct {
		audit, log                   string
		hasData, failClosed, warning bool
	}{
		{audit: missing, log: "stderr"},
		{audit: missing, log: "/dev/stdout", hasData: true, warning: true},
		{audit: missing, log: missing, hasData: true, failClosed: true},
		{log: missing},
		{audit: "-", log: missing, hasData: true, failClosed: true, warning: true},
	} {
		c := config.NewConfig()
		c.DataDir = t.TempDir()
		c.AuditLog = tt.audit
		c.AuditFailClosed = tt.failClosed
		c.LogOutputs = []string{tt.log}
		testkit.Must(t, datadir.At(c.DataDir, "").Save(datadir.Identity{Started: tt.hasData}))

		err := checkLogs(c, access.User{})
		if err == nil {
			t.Fatalf("%+v: no finding", tt)
		}
		found := health.DirectoryUnusable.From(err)
		if tt.warning {
			testhealth.Provoked(t, "log-unwritable", found)
		} else if found.Severity == health.Warning {
			t.Errorf("%+v: only a warning: %v", tt, err)
		}
	}
}
