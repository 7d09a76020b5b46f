package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki"
)

// The code tells a search whether a rotation that has failed may have taken effect.
func TestAuditRotation_recordsTheOutcome(t *testing.T) {
	type outcome struct{ Decision, Code, Error string }
	refused := errors.New("the CA has expired")
	timedOut := fmt.Errorf("%w: %w", pki.ErrOutcomeUnknown, context.DeadlineExceeded)
	rotation, err := config.AuditRotation(config.NewConfig())
	testkit.Must(t, err)

	for result, want := range map[error]outcome{
		nil:      {"allowed", "OK", ""},
		refused:  {"failed", "FailedPrecondition", refused.Error()},
		timedOut: {"failed", "Unavailable", timedOut.Error()},
	} {
		path := filepath.Join(t.TempDir(), "audit.log")
		log, err := audit.Open(audit.Options{Output: path, Rotation: *rotation, Level: audit.Writes})
		testkit.Must(t, err)
		sec := &security{attempt: &attempt{audit: log}}
		if err := sec.auditRotation(func() error { return result }); !errors.Is(err, result) {
			t.Errorf("got %v, want %v", err, result)
		}
		testkit.Must(t, log.Close(t.Context()))

		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		var got outcome
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "RotateCA") {
				testkit.Must(t, json.Unmarshal([]byte(line), &got))
			}
		}
		if got != want {
			t.Errorf("got %+v, want %+v, in:\n%s", got, want, text)
		}
	}
}
