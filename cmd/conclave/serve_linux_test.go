package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestServe_terminalShowsTheErrorOnce(t *testing.T) {
	const cause = "not a cluster secret"
	for _, outputs := range []string{"default", "stdout", "file.log", "stderr,file.log"} {
		dir := t.TempDir()
		testkit.Must(t, os.WriteFile(filepath.Join(dir, "secret"), []byte("x"), 0o600))
		screen, terminal := openTerminal(t)

		cmd := exec.Command("conclave", "--data-dir", "data", "--cluster-secret-file", "secret", "--log-outputs", outputs)
		cmd.Dir = dir
		cmd.Env = childEnv()
		cmd.Stdout = terminal
		cmd.Stderr = terminal
		testkit.Must(t, cmd.Start())
		testkit.Must(t, terminal.Close())
		shown, _ := io.ReadAll(screen) // it ends with EIO
		_ = cmd.Wait()

		if code := cmd.ProcessState.ExitCode(); code != 1 || strings.Count(string(shown), cause) != 1 {
			t.Errorf("--log-outputs %s: exit code %d, and the terminal shows:\n%s", outputs, code, shown)
		}
		logged, _ := os.ReadFile(filepath.Join(dir, "file.log"))
		if strings.Contains(outputs, "file.log") && !strings.Contains(string(logged), cause) {
			t.Errorf("--log-outputs %s: the file lacks the error:\n%s", outputs, logged)
		}
	}
}
