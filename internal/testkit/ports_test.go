package testkit_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A port on which nobody listens yet is not given to another process.
func TestReserve_twoProcesses(t *testing.T) {
	const other, n = "TESTPORTS_PRINT", 500
	ours := testkit.Ports(t, n)
	if os.Getenv(other) != "" {
		fmt.Println(strings.Join(ours, " "))
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), other+"=1")
	out, err := cmd.Output()
	theirs := strings.Fields(string(out))
	if err != nil || len(theirs) < n {
		t.Fatalf("the other process: %v: %s", err, out)
	}
	for _, port := range theirs[:n] {
		if slices.Contains(ours, port) {
			t.Errorf("both have port %s", port)
		}
	}
}
