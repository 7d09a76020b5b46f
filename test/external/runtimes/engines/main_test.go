package engines

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
	"github.com/conclave-kv/conclave/test/testproc"
)

func TestMain(m *testing.M) { hosts.Main(m) }

// timeout limits each wait. It is long, because the machine may be busy.
const timeout = 4 * time.Minute

// The names of the release's images.
const (
	ownImage  = "localhost/conclave:" + version.Conclave
	etcdImage = "localhost/conclave/etcd:" + version.EtcdServer + "-conclave." + version.Conclave
)

// docBlock returns the fenced block of a page that contains text. It replaces the placeholders of the release, and
// the further pairs.
func docBlock(t *testing.T, page, text string, pairs ...string) string {
	t.Helper()
	pairs = append(pairs, "VERSION", version.Conclave, "REGISTRY", "localhost/conclave", "amd64", runtime.GOARCH)
	return strings.NewReplacer(pairs...).Replace(hosts.Commands(t, page, text)) + "\n"
}

// findMatches returns the first group of each match in a file of the repository. There must be one at least.
func findMatches(t *testing.T, file, pattern string) (groups []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(hosts.Repository(), file))
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		groups = append(groups, match[1])
	}
	if len(groups) == 0 {
		t.Fatalf("%s does not match %s", file, pattern)
	}
	return groups
}

// expect checks a script's output, without the surrounding space.
func expect(t *testing.T, h *hosts.Host, script, want string) {
	t.Helper()
	if got := strings.TrimSpace(h.Run(script)); got != want {
		t.Fatalf("%s printed %q, want %q", script, got, want)
	}
}

// startDocker returns a host with Docker, Compose and no image.
func startDocker(t *testing.T) *hosts.Host {
	t.Helper()
	h := hosts.Start(t, hosts.Options{Name: "docker"})
	h.Daemon("docker", "dockerd")
	h.Run(`mkdir -p .docker/cli-plugins; ln -s "$(command -v docker-compose)" .docker/cli-plugins/`)
	h.Until(timeout, "docker version")
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := h.Try(`for name in $(docker ps -a --format '{{.Names}}'); do echo $name; docker logs -n 15 $name 2>&1; done`)
			t.Log(logs)
		}
	})
	return h
}

// copyEtcd copies etcd's own etcd and etcdctl into a folder of the host.
func copyEtcd(t *testing.T, h *hosts.Host, folder string) {
	t.Helper()
	h.Run("mkdir -p " + folder)
	testproc.Run(t, "", "cp", testproc.Tool(t, "etcd"), testproc.Tool(t, "etcdctl"), h.Path(folder))
}

// selfSigned writes the files key and crt, for 127.0.0.1.
const selfSigned = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node \
	-addext subjectAltName=IP:127.0.0.1 -keyout key -out crt`
