//go:build interop

package wal

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// releasedDriver plays a script in the released package.
const releasedDriver = `package wal

import (
	"os"
	"testing"
)

func TestPlay(t *testing.T) {
	s := mustOpenSmall(t, os.Getenv("LOG_DIR"))
	holds, err := play(s, os.Getenv("LOG_SCRIPT"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(os.Getenv("LOG_HOLDS"), []byte(holds), 0o600); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("LOG_CRASH") != "" {
		os.Exit(0)
	}
}
`

// buildReleased compiles the latest release's log with the scripts of this package, and returns the binary.
func buildReleased(t *testing.T) string {
	t.Helper()
	scripts, err := os.ReadFile("script_test.go")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"script_test.go": string(scripts), "play_test.go": releasedDriver}
	return released.Latest.TestBinary(t, "raftstore/wal", files)
}

// playReleased plays a script with the released version, which is killed at its end or
// closes the log.
func playReleased(t *testing.T, program, dir, script string, killed bool) string {
	t.Helper()
	contentsFile := filepath.Join(t.TempDir(), "holds")
	cmd := exec.Command(program, "-test.run=^TestPlay$")
	cmd.Env = append(os.Environ(), "LOG_DIR="+dir, "LOG_SCRIPT="+script, "LOG_HOLDS="+contentsFile)
	if killed {
		cmd.Env = append(cmd.Env, "LOG_CRASH=1")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the released version: %v\n%s", err, out)
	}
	b, err := os.ReadFile(contentsFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The released version and the current one alternate on one log, with crashes in between that tear the
// last write. Each reads what the other wrote.
func TestReleased_takesTurns(t *testing.T) {
	program := buildReleased(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			dir := t.TempDir()
			want := newNaiveLog()
			for turn := range 12 {
				script := ""
				for range 1 + rng.IntN(12) {
					line := want.randomOp(rng)
					script += line
					if _, err := play(want, line); err != nil {
						t.Fatal(err)
					}
				}

				contents, err := play(want, "")
				if err != nil {
					t.Fatal(err)
				}
				if got := playReleased(t, program, dir, script, rng.IntN(2) == 0); got != contents {
					t.Fatalf("turn %d, after %s the released version has\n%s, want\n%s", turn, script, got, contents)
				}

				dir, want = playUntilCrash(t, rng, dir, want)
			}
		})
	}
}
