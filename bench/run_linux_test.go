package main

import (
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Processor times are read only on Linux.
func TestRun_emptySystemEndToEnd(t *testing.T) {
	t.Parallel()
	for _, mtls := range []string{"-mtls=false", "-mtls=true"} {
		t.Run(mtls, func(t *testing.T) {
			t.Parallel()
			if mtls == "-mtls=false" {
				testkit.SkipUnlessLong(t) // the other tests use plaintext
			}

			dir := t.TempDir()
			err := dispatch(t.Context(), []string{
				"run", "-systems=empty", mtls, "-dir=" + dir, "-rounds=1", "-warmup=100ms", "-duration=1s", "-loads=put-100,get-1", "-keys=100",
			})
			if err != nil {
				t.Fatal(err)
			}

			if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
				t.Errorf("left behind %v, %v", left, err)
			}
		})
	}
}
