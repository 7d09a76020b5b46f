package hosts

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// commandTimeout is long, because the machine may be busy.
const commandTimeout = 15 * time.Minute

// command returns the command that runs a bash script as root in /root. The script stops at its first error.
func (h *Host) command(script string, args ...string) *exec.Cmd {
	argv := runc("exec", h.id(), "timeout", "--verbose", "--kill-after=10", fmt.Sprint(commandTimeout.Seconds()),
		"bash", "-e", "-o", "pipefail", "-c", h.profile+script, "bash")
	return exec.Command(argv[0], append(argv[1:], args...)...)
}

// Session lets a subtest use the running host, which it must not stop. Each of its scripts begins with profile.
func (h *Host) Session(t testing.TB, profile string) *Host {
	session := *h
	session.t = t
	session.profile = profile + "\n"
	return &session
}

// Try runs a bash script, and returns its standard output. The error includes its standard error.
func (h *Host) Try(script string) (string, error) {
	return output(h.command(script))
}

// Run is Try for a script that must succeed.
func (h *Host) Run(script string) string {
	h.t.Helper()
	out, err := h.Try(script)
	if err != nil {
		h.t.Fatalf("on %s: %s\n%v%s", h.Name, script, err, out)
	}
	return out
}

// Until repeats a script until it succeeds, and returns its standard output.
func (h *Host) Until(timeout time.Duration, script string) string {
	h.t.Helper()
	began := time.Now()
	for {
		out, err := h.Try(script)
		if err == nil {
			return out
		}
		waited := time.Since(began)
		if waited > timeout {
			h.t.Fatalf("on %s, after %s: %s\n%v%s", h.Name, timeout, script, err, out)
		}
		// Starting programs is expensive, so leave the CPU to what the test is waiting for.
		time.Sleep(min(200*time.Millisecond+waited/4, 3*time.Second))
	}
}

// WriteFile writes a file of the host, and creates its folder.
func (h *Host) WriteFile(path, content string) {
	h.t.Helper()
	cmd := h.command(`mkdir -p "$(dirname "$1")"; cat >"$1"`, path)
	cmd.Stdin = strings.NewReader(content)
	_, err := output(cmd)
	h.check(err)
}

// Daemon runs a script in the background, and restarts it whenever it exits. Its log is /var/log/NAME.log.
func (h *Host) Daemon(name, script string) {
	h.t.Helper()
	h.WriteFile("/run/daemons/"+name, script)
	h.Run(fmt.Sprintf(`setsid --fork sh -c 'while :; do bash -e /run/daemons/%s; sleep 1; done' `+
		`</dev/null >>/var/log/%[1]s.log 2>&1`, name))
}
