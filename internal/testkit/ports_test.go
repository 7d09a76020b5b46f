package testkit_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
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

// A child process that starts at the same time does not keep a port busy.
func TestAddr_besideForks(t *testing.T) {
	var forks sync.WaitGroup
	t.Cleanup(forks.Wait)
	forks.Go(func() {
		for t.Context().Err() == nil {
			_ = exec.CommandContext(t.Context(), "true").Run() // only the fork matters
		}
	})
	for range 1000 {
		ln, err := net.Listen("tcp", testkit.Addr(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
