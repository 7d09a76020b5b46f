package main

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestCertScripts runs the sessions in testdata/certs.
func TestCertScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/certs",
		Setup: func(env *testscript.Env) error {
			env.Setenv("HOME", env.WorkDir)
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"appears":   cmdAppears,
			"killed":    cmdKilled,
			"freeports": cmdFreePorts,
			"reachable": cmdReachable,
			"says":      cmdSays,
			"exitcode":  cmdExitCode,
		},
	})
}

// cmdKilled kills the member with a name, unless it has already exited.
func cmdKilled(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: killed NAME")
	}
	for _, cmd := range ts.BackgroundCmds() {
		if i := slices.Index(cmd.Args, "--name"); i < 0 || cmd.Args[i+1] != args[0] {
			continue
		}
		if err := cmd.Process.Kill(); !errors.Is(err, os.ErrProcessDone) {
			ts.Check(err)
		}
		return
	}
	ts.Fatalf("no background command runs the member %s", args[0])
}

// cmdAppears waits until a file exists.
func cmdAppears(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: appears FILE")
	}
	path := ts.MkAbs(args[0])
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(path); err == nil {
			return
		}
	}
	ts.Fatalf("%s did not appear", args[0])
}
