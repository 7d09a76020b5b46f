package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The server raises the timer slack of the scheduler's monitor, which is the second thread of a Go process.
func TestServe_raisesTimerSlack(t *testing.T) {
	slackOf := func(thread any) (slack time.Duration, err error) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%v/timerslack_ns", thread))
		if err != nil {
			return 0, err
		}
		return time.ParseDuration(strings.TrimSpace(string(text)) + "ns")
	}

	if own, _ := slackOf(os.Getppid()); own != defaultSlack || runtime.GOMAXPROCS(0) == 1 {
		testkit.SkipHost(t, "needs CAP_SYS_NICE, the default timer slack and two processors")
	}

	cmd, _ := startMember(t)
	dir, err := os.Open(fmt.Sprintf("/proc/%d/task", cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	threads, err := dir.Readdirnames(2) // in the order of their creation
	if err != nil {
		t.Fatal(err)
	}

	if got, err := slackOf(threads[1]); err != nil || got != timerSlack {
		t.Errorf("the timer slack is %v, want %v; error: %v", got, timerSlack, err)
	}
}
