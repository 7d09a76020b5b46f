package programs

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	tools    = flag.String("programs", "", "the directory with traefik and coredns")
	lifetime = flag.Duration("lifetime", time.Minute, "the lifetime of the programs' certificates")
	isolated = flag.Bool("isolated", false, "set by the test for its own process in the namespaces")
)

const endpoints = "https://m1.example.com:2379,https://m2.example.com:2379,https://m3.example.com:2379"

// runIsolated runs the test again in new namespaces.
func runIsolated(t *testing.T) {
	const setup = `ip link set lo up; mount --bind testdata/hosts /etc/hosts; "$@"; exit`
	namespaces := []string{"--net", "--ipc", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", setup, "sh"}
	binary := testproc.Binary(t)
	path := strings.Join([]string{filepath.Dir(binary), os.Getenv("PATH"), "/usr/sbin"}, ":")

	cmd := exec.CommandContext(t.Context(), "unshare", slices.Concat(namespaces, os.Args, []string{"-isolated"})...)
	cmd.Env = []string{"PATH=" + path, "CONCLAVE_BINARY=" + binary, "TMPDIR=" + os.TempDir()}
	cmd.Env = append(cmd.Env, "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData") // for cheap starts
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = testproc.DieWithParent()
	testkit.Must(t, cmd.Run())
}

// A site is three members with authentication, the administrator's workstation, and the programs.
type site struct {
	t       *testing.T
	cluster *testproc.Cluster
	apps    []*app
	writes  int
}

func newSite(t *testing.T) *site {
	c := testproc.NewCluster(t, 3)
	s := &site{t: t, cluster: c}
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	s.admin("conclave cluster-secret new --out cluster.secret")

	for i, m := range c.Members {
		m.IP = fmt.Sprintf("127.0.0.%d", 11+i)
		m.Host = fmt.Sprintf("m%d.example.com", 1+i)
		m.ClientPort = "2379"
		m.PeerPort = "2380"
	}
	for _, m := range c.Members {
		launchMember(m)
	}

	s.retry("conclave cert issue root --save-context prod --cluster-secret-file cluster.secret --endpoints " + endpoints +
		" --data-dir " + c.Members[0].DataDir)
	s.retry("conclave endpoint health --cluster")
	s.admin("conclave user add root --role root --no-password; conclave auth enable")

	testproc.Launch(t, "prometheus", t.TempDir(), "prometheus",
		"--config.file", testdata(t, "prometheus.yaml"), "--web.listen-address", "127.0.0.1:9090", "--storage.tsdb.path", "data")
	return s
}

func launchMember(m *testproc.Member) {
	m.Launch("--server-cert-hosts", "conclave.example.com", "--listen-metrics-urls", "http://"+m.IP+":2381")
}

// shell returns the command that runs a script with the administrator's context.
func (s *site) shell(script string) []string {
	return []string{"env", "XDG_CONFIG_HOME=" + filepath.Join(s.cluster.Dir, "config"), "sh", "-ec", script}
}

func (s *site) admin(script string) string {
	s.t.Helper()
	return testproc.Run(s.t, s.cluster.Dir, s.shell(script)...)
}

func (s *site) retry(script string) {
	s.t.Helper()
	testproc.Retry(s.t, s.cluster.Dir, "", s.shell(script)...)
}

func manual(t *testing.T, page string) testkit.Page {
	t.Helper()
	return testkit.ReadPage(t, "..", "..", "docs", page)
}

func testdata(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("testdata", name))
	testkit.Must(t, err)
	return path
}

// get returns the body of a response with status 200.
func get(url string) (string, error) {
	client := http.Client{Timeout: 5 * time.Second}
	response, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), err
}
