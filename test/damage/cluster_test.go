//go:build linux

package damage_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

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

// member is a process with its addresses and files.
type member struct {
	*testproc.Host
	id   uint64
	conn *grpc.ClientConn // as root
}

func newMembers(v variant, binary, dir string) (members []*member) {
	scheme := map[bool]string{false: "https", true: "http"}[v.etcd]
	for i := range v.size {
		host := mustValue(testproc.NewHost(fmt.Sprint("m", i+1), dir, scheme))
		host.Program = binary
		host.Home = "" // -etcd may be a relative path
		host.DataDir = filepath.Join(dir, host.Name)
		// Dozens of processes share the processors, and idle threads of each would spin.
		host.Env = []string{"GOMAXPROCS=1", "GOGC=400", "GORACE=" + os.Getenv("GORACE")}
		members = append(members, &member{Host: host})
	}

	peers := testproc.InitialCluster(members, (*member).Peer)
	for _, m := range members {
		m.Args = []string{"--initial-cluster", peers, "--bcrypt-cost", "4"}
		if v.etcd {
			continue
		}
		m.Args = append(m.Args, "--cluster-secret-file", filepath.Join(dir, "secret"), "--host-key-file", m.DataDir+".key",
			"--election-timeout", "500", "--scrub-interval", "400ms", fmt.Sprint("--compress-values=", v.compressed))
		if !v.fullLog {
			m.Args = append(m.Args, "--snapshot-count", "50", "--snapshot-catchup-entries", "40")
		}
	}
	return members
}

func (m *member) hasExited() bool { return !m.Process.Running() }

// halt signals the members and waits until they have exited.
func halt(sig syscall.Signal, members ...*member) {
	for _, m := range members {
		if !m.hasExited() {
			m.Process.Signal(sig)
		}
	}
	for _, m := range members {
		if !m.Process.ExitsWithin(*timeout) {
			m.Process.Signal(syscall.SIGQUIT) // for the stacks in its log
			<-m.Process.Exited()
			must(fmt.Errorf("%s does not exit after the signal %q", m.Name, sig))
		}
	}
}

// whilePaused calls f while no thread of the member runs.
func (m *member) whilePaused(f func()) {
	defer m.Process.Signal(syscall.SIGCONT)
	must(m.Process.Pause())
	f()
}

func (m *member) log() string {
	log, _ := os.ReadFile(m.Log)
	return string(log)
}

// dial returns a connection that neither retries nor fails over, so each response is that of m.
func (m *member) dial(config *tls.Config) *grpc.ClientConn {
	creds := insecure.NewCredentials()
	if config != nil {
		creds = credentials.NewTLS(config)
	}
	return mustValue(grpc.NewClient("passthrough:///"+m.ClientAddr(), grpc.WithTransportCredentials(creds), grpc.WithNoProxy(), testproc.ReconnectQuickly))
}

func (m *member) kv() pb.KVClient                   { return pb.NewKVClient(m.conn) }
func (m *member) maintenance() pb.MaintenanceClient { return pb.NewMaintenanceClient(m.conn) }

func (m *member) get(path string) (string, error) {
	body, _, err := m.Get(path, requestTimeout)
	if err != nil {
		err = fmt.Errorf("%s: %w", m.Name, err)
	}
	return body, err
}

// reportsDamage returns the reason if /readyz fails because of damaged data.
func (m *member) reportsDamage() error {
	if body, err := m.get("/readyz"); strings.Contains(body, "[-]data_corruption") {
		return err
	}
	return nil
}

var repairMetric = regexp.MustCompile(`^conclave_repairs_total\{kind="(\w+)"\} [1-9]`)

// health holds a member's scrub and repair metrics.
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
			return h, fmt.Errorf("%s reports a failing disk after one fault", m.Name)
		}
	}
	return h, err
}
