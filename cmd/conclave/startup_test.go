package main

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// Scripts and health checks pay for the start of the binary at each call.
func TestStartup_noCollection(t *testing.T) {
	testkit.SkipUnderRace(t, "the detector changes allocations")
	collects := func(env ...string) bool {
		cmd := exec.Command("conclave", "version")
		// Unlike a concurrent collection, this kind always ends, and is reported, before the process exits.
		cmd.Env = childEnv(append(env, "GODEBUG=gctrace=1,gcstoptheworld=1")...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.Contains(string(out), "gc 1 @")
	}
	if collects() {
		t.Error("a short command collects garbage; GODEBUG=inittrace=1 shows what each package allocates")
	}
	if !collects("GOGC=100") {
		t.Error("no collection with GOGC=100: the variable is ignored, or package lategc is no longer needed")
	}
}

func TestStartup_commandTreeIsSmall(t *testing.T) {
	testkit.SkipUnderRace(t, "the detector changes allocations")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	newProgram(cmdline.Conclave, cmdline.Streams{})
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 1<<20 {
		t.Errorf("building the commands allocates %d KiB, want at most 1 MiB", got>>10)
	}
}

// An invalid expression would otherwise panic only at its first use.
func TestStartup_lazyExpressionsCompile(t *testing.T) {
	patterns := lazy.Declared()
	for _, compile := range patterns {
		compile()
	}
	if len(patterns) < 90 {
		t.Errorf("only %d expressions are declared", len(patterns))
	}
}
