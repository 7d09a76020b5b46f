package main

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// victimArg makes the test binary a program that writes and syncs a file.
const victimArg = "victim"

// victim writes and syncs in an endless loop. It prints a line before each sync.
func victim(args []string) int {
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	for n := 0; ; n++ {
		if _, err := fmt.Fprintln(f, n); err != nil {
			fmt.Println(err)
			return 1
		}
		fmt.Println(n)
		if err := f.Sync(); err != nil {
			fmt.Println(err)
			return 1
		}
	}
}

// startVictim starts a victim process. The channel receives its exit status.
func startVictim(t *testing.T, path string) (*exec.Cmd, <-chan error) {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self, victimArg, path)
	must(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // it may have exited
	return cmd, ended
}
