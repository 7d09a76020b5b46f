package embed_test

import (
	"crypto/fips140"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/embed"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A process cannot change its FIPS mode, so the test runs itself once in each.
func TestStart_fips(t *testing.T) {
	if !fips140.Enabled() {
		for _, mode := range []string{"on", "only"} {
			cmd := exec.CommandContext(testContext(t), os.Args[0], "-test.v", "-test.run=^TestStart_fips$")
			cmd.Env = append(os.Environ(), "GODEBUG=fips140="+mode)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
				t.Errorf("fips140=%s: %v\n%s", mode, err, out)
			}
		}
		return
	}

	cluster, err := embed.Start(testContext(t), embed.Config{})
	if fips140.Enforced() {
		if !errors.Is(err, config.ErrFIPSOnly) {
			t.Fatalf("Start returned %v, want a refusal", err)
		}
		return
	}
	testkit.Must(t, err)
	defer cluster.Close()

	_, err = cluster.Client().Put(testContext(t), "greeting", "hello")
	testkit.Must(t, err)
}
