//go:build linux

package damage_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// testError ends a case after an error of the test itself.
type testError struct{ error }

func must(err error) {
	if err != nil {
		panic(testError{err})
	}
}

// catch returns the error that f has passed to must.
func catch(f func()) (err error) {
	defer func() {
		p := recover()
		if e, ok := p.(testError); ok {
			err = e.error
		} else if p != nil {
			panic(p)
		}
	}()
	f()
	return nil
}

// eventually polls until try succeeds, and otherwise returns its last error.
func eventually(limit time.Duration, try func() error) error {
	deadline := time.Now().Add(limit)
	for pause := 30 * time.Millisecond; ; pause = min(pause*3/2, 300*time.Millisecond) {
		late := time.Now().After(deadline) // a stall of the machine must not use up the last attempt
		if err := try(); err == nil || late {
			return err
		}
		time.Sleep(pause)
	}
}

// member is a process with its addresses and files.
type member struct {
	name, dir                 string
	peer, client, metricsAddr string
	command                   []string
	id                        uint64
	conn                      *grpc.ClientConn // as root
	process                   *testproc.Process
}

func newMembers(v variant, binary, dir string) (members []*member) {
	ports, err := testkit.FindPorts(3 * v.size)
	must(err)
	scheme := map[bool]string{false: "https://", true: "http://"}[v.etcd]
	var peers []string
	for i := range v.size {
		m := &member{name: fmt.Sprint("m", i+1), peer: "127.0.0.1:" + ports[3*i], client: "127.0.0.1:" + ports[3*i+1], metricsAddr: "127.0.0.1:" + ports[3*i+2]}
		m.dir = filepath.Join(dir, m.name)
		members, peers = append(members, m), append(peers, m.name+"="+scheme+m.peer)
	}
	for _, m := range members {
		m.command = []string{
			binary, "--name", m.name, "--data-dir", m.dir, "--initial-cluster", strings.Join(peers, ","),
			"--listen-peer-urls", scheme + m.peer, "--initial-advertise-peer-urls", scheme + m.peer,
			"--listen-client-urls", scheme + m.client, "--advertise-client-urls", scheme + m.client,
			"--listen-metrics-urls", "http://" + m.metricsAddr, "--bcrypt-cost", "4",
		}
		if v.etcd {
			continue
		}
		m.command = append(m.command, "--cluster-secret-file", filepath.Join(dir, "secret"), "--host-key-file", m.dir+".key",
			"--election-timeout", "500", "--scrub-interval", "400ms", fmt.Sprint("--compress-values=", v.compressed))
		if !v.wholeLog {
			m.command = append(m.command, "--snapshot-count", "50", "--snapshot-catchup-entries", "40")
		}
	}
	return members
}

func (m *member) start() {
	cmd := exec.Command(m.command[0], m.command[1:]...)
	// Dozens of processes share the processors, and idle threads of each would spin.
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=400", "GORACE=" + os.Getenv("GORACE")}
	m.process = got(testproc.Start(cmd, m.dir+".log"))
}

func (m *member) hasExited() bool { return !m.process.Running() }

// halt signals the members and waits until they have exited.
func halt(sig syscall.Signal, members ...*member) {
	for _, m := range members {
		if !m.hasExited() {
			m.process.Signal(sig)
		}
	}
	for _, m := range members {
		if m.hasExited() {
			continue
		}
		select {
		case <-m.process.Exited():
		case <-time.After(*timeout):
			m.process.Signal(syscall.SIGQUIT) // for the stacks in its log
			<-m.process.Exited()
			must(fmt.Errorf("%s does not exit after the signal %q", m.name, sig))
		}
	}
}

// frozen calls f while no thread of the member runs.
func (m *member) frozen(f func()) {
	defer m.process.Signal(syscall.SIGCONT)
	must(m.process.Pause())
	f()
}

func (m *member) log() string {
	log, _ := os.ReadFile(m.dir + ".log")
	return string(log)
}

// dial returns a connection that neither retries nor fails over, so each response is that of m.
func (m *member) dial(config *tls.Config) *grpc.ClientConn {
	creds := insecure.NewCredentials()
	if config != nil {
		creds = credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient("passthrough:///"+m.client, grpc.WithTransportCredentials(creds), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.3, MaxDelay: 200 * time.Millisecond}, MinConnectTimeout: 2 * time.Second,
		}))
	must(err)
	return conn
}

func (m *member) kv() pb.KVClient                   { return pb.NewKVClient(m.conn) }
func (m *member) maintenance() pb.MaintenanceClient { return pb.NewMaintenanceClient(m.conn) }

func (m *member) get(path string) (string, error) {
	c := http.Client{Timeout: requestTimeout, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	resp, err := c.Get("http://" + m.metricsAddr + path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", m.name, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s", m.name, path, strings.Join(strings.Fields(string(body)), " "))
	}
	return string(body), err
}

// reportsDamage returns the reason if /readyz fails because of damaged data.
func (m *member) reportsDamage() error {
	if body, err := m.get("/readyz"); strings.Contains(body, "[-]data_corruption") {
		return err
	}
	return nil
}

var repairMetric = regexp.MustCompile(`^conclave_repairs_total\{kind="(\w+)"\} [1-9]`)

// health is what the metrics of a member say about its disk.
type health struct {
	scrubbed float64
	repairs  []string // their kinds
}

func (m *member) health() (h health, err error) {
	metrics, err := m.get("/metrics")
	for line := range strings.Lines(metrics) {
		if value, ok := strings.CutPrefix(line, "conclave_scrub_last_completed_timestamp_seconds "); ok {
			h.scrubbed, err = strconv.ParseFloat(strings.TrimSpace(value), 64)
		} else if match := repairMetric.FindStringSubmatch(line); match != nil {
			h.repairs = append(h.repairs, match[1])
		} else if line == "conclave_disk_failing 1\n" {
			return h, fmt.Errorf("%s reports a failing disk after one fault", m.name)
		}
	}
	return h, err
}
