package dev

import (
	"io"
	"os"
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// lifelineEnv tells a member that it belongs to a `conclave dev`. The member detects that dev has exited by EOF on
// its standard input: dev holds the write end of that pipe, and the kernel closes it even after a crash.
// PR_SET_PDEATHSIG would need no help from the member, but it exists only on Linux, and also fires when a single
// thread of dev exits.
const lifelineEnv = "_CONCLAVE_DEV_LIFELINE"

// HoldLifeline ends this process when the `conclave dev` that started it has ended. In any
// other process it does nothing. Its goroutine lives as long as the process.
func HoldLifeline() {
	if os.Getenv(lifelineEnv) == "" {
		return
	}
	_ = os.Unsetenv(lifelineEnv) // fails for malformed names only
	go awaitLifeline(os.Stdin, func() {
		_, _ = io.WriteString(os.Stderr, "conclave dev has exited; stopping this member\n")
		os.Exit(exit.Failed)
	})
}

// awaitLifeline discards all data from the pipe, and calls onClose at EOF.
func awaitLifeline(pipe io.Reader, onClose func()) {
	_, _ = io.Copy(io.Discard, pipe) // treat an error like EOF
	onClose()
}

// memberEnv returns a member's environment: that of dev without settings, which would add to
// dev's flags, and the lifeline.
func memberEnv(environ []string) []string {
	out := []string{lifelineEnv + "=stdin"}
	for _, kv := range environ {
		key, _, _ := strings.Cut(kv, "=")
		if key == lifelineEnv || key == "NOTIFY_SOCKET" {
			continue
		}
		if strings.HasPrefix(key, "CONCLAVE_") || strings.HasPrefix(key, "ETCD_") || strings.HasPrefix(key, "ETCDCTL_") {
			continue
		}
		out = append(out, kv)
	}
	return out
}
