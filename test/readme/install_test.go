//go:build interop

package readme

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// `go install ...@VERSION` builds the binary from a tagged repository. Git is redirected from the module
// path to a local clone, and contacts no other repository.
func TestInstall_fromATag(t *testing.T) {
	testkit.SkipSlow(t, "compiles everything again, and test/floorplan already rejects what would break go install")
	dir := t.TempDir()
	repository := filepath.Join(dir, "conclave.git")
	git(t, "clone", "-q", "--bare", root, repository)
	git(t, "-C", repository, "tag", "--force", "v0.99.0", "HEAD")

	cached, err := exec.Command("go", "env", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}

	install := exec.Command("go", "install", "github.com/conclave-kv/conclave/cmd/conclave@v0.99.0")
	install.Dir = dir
	install.Env = append(os.Environ(),
		"GOBIN="+dir, "GOMODCACHE="+filepath.Join(dir, "modules"), "GOFLAGS=-trimpath -modcacherw", "GOWORK=off",
		"GOPRIVATE=github.com/conclave-kv", "GOSUMDB=off", "GOPROXY=file://"+strings.TrimSpace(string(cached))+"/cache/download",
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/conclave-kv/conclave")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}

	out, err := exec.Command(filepath.Join(dir, "conclave"), "version").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "conclave version: ") || !strings.Contains(string(out), "Git SHA: unknown (module v0.99.0)") {
		t.Errorf("conclave version: %v\n%s", err, out)
	}
}

func git(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
		t.Fatalf("git %q: %v\n%s", args, err, out)
	}
}
