//go:build interop

package cluster_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Compares the manual work over the life of a cluster and its certificates: with etcd and cfssl, and with conclave.
// docs/reference/measurements.md has the table that this test prints.
func TestCertificates_byHand(t *testing.T) {
	t.Parallel()

	var etcdSteps, conclaveSteps []*operation
	t.Run("systems", func(t *testing.T) {
		t.Run("etcd", func(t *testing.T) {
			testkit.SkipSlow(t, "tests only etcd and cfssl, which takes a minute to build")
			t.Parallel()
			etcdSteps = newOperator(t, toolPath(t, "etcd"), "ops/admin").run("etcd")
		})
		t.Run("conclave", func(t *testing.T) {
			t.Parallel()
			conclaveSteps = newOperator(t, conclave, "m1/admin/root").run("conclave")
		})
	})
	if t.Failed() || len(etcdSteps) != len(conclaveSteps) { // only one system has run
		return
	}

	docs, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "measurements.md"))
	if err != nil {
		t.Fatal(err)
	}

	conclaveSteps = append(conclaveSteps, total(conclaveSteps))
	etcdSteps = append(etcdSteps, total(etcdSteps))
	for i, o := range conclaveSteps {
		row := fmt.Sprintf("| %s | %s | %s |", o.title, etcdSteps[i].tableCells(), o.tableCells())
		t.Logf("%s\netcd: %s; conclave: %s", row, etcdSteps[i].effort(), o.effort())
		if o.commands > etcdSteps[i].commands {
			t.Errorf("conclave needs more commands than etcd for %s", o.title)
		}
		if !strings.Contains(string(docs), row) {
			t.Errorf("docs/reference/measurements.md has no row\n%s", row)
		}
	}

	if totals := conclaveSteps[len(conclaveSteps)-1]; totals.failed > 0 {
		t.Errorf("%d requests to conclave failed", totals.failed)
	}
}

// operation is one step of a script, with what it cost.
type operation struct {
	title                     string
	commands, files, restarts int
	hosts                     map[string]bool // hosts on which commands were run
	took                      time.Duration
	requests, failed          int64 // of the background load
	outage                    bool  // the operator stops all members, so requests must fail
}

// tableCells formats one system's cells of the table row.
func (o *operation) tableCells() string {
	return fmt.Sprintf("%d | %d | %d | %d", o.commands, len(o.hosts), o.files, o.restarts)
}

func total(steps []*operation) *operation {
	sum := &operation{title: "total", hosts: map[string]bool{}}
	for _, o := range steps {
		sum.commands = sum.commands + o.commands
		sum.files = sum.files + o.files
		sum.restarts = sum.restarts + o.restarts
		sum.took = sum.took + o.took
		sum.requests = sum.requests + o.requests
		if !o.outage {
			sum.failed = sum.failed + o.failed
		}
		maps.Copy(sum.hosts, o.hosts)
	}
	return sum
}

// effort returns the measurements that differ from run to run.
func (o *operation) effort() string {
	return fmt.Sprintf("%.1f s, %d of %d requests failed", o.took.Seconds(), o.failed, o.requests)
}

// operator runs a script in testdata/certificates. Hosts are directories, and the operator starts and stops their
// processes when the script requests it.
type operator struct {
	t       *testing.T
	program string
	dir     string
	admin   string // the certificate used to query members, without .pem
	address map[string]string
	client  string // port
	running map[string]*process
	loads   map[string]*tlsLoad

	steps     []*operation
	stepStart time.Time // start of the current step
}

var scriptHosts = []string{"ops", "m1", "m2", "m3", "m4", "app", "bob", "web"}

func newOperator(t *testing.T, program, admin string) *operator {
	o := &operator{t: t, program: program, admin: admin, dir: t.TempDir(), address: map[string]string{}, running: map[string]*process{}, loads: map[string]*tlsLoad{}}
	for _, h := range scriptHosts {
		if err := os.Mkdir(filepath.Join(o.dir, h), 0o700); err != nil {
			t.Fatal(err)
		}
		if h[0] == 'm' {
			o.address[h] = loopback()
		}
	}
	return o
}

// run runs the script and handles its requests until it exits.
func (o *operator) run(script string) []*operation {
	t := o.t
	t.Helper()
	tools := t.TempDir()
	for _, name := range map[string][]string{"etcd": {"etcdctl", "etcdutl", "cfssl", "cfssljson"}, "conclave": {"etcdctl"}}[script] {
		link(t, toolPath(t, name), filepath.Join(tools, name))
	}
	link(t, conclave, filepath.Join(tools, "conclave"))

	// The script writes one request per line to file descriptor 3, and reads the replies from descriptor 4.
	requestReader, requestWriter := pipe(t)
	replyReader, replyWriter := pipe(t)
	cmd := exec.CommandContext(t.Context(), "bash", script+".sh")
	cmd.Dir = filepath.Join("testdata", "certificates")
	o.client = freePort(t)
	cmd.Env = append(testproc.Environ(), "PATH="+tools+":"+os.Getenv("PATH"), "HOSTS="+o.dir, "CLIENT_PORT="+o.client, "PEER_PORT="+freePort(t))
	for h, address := range o.address {
		cmd.Env = append(cmd.Env, "address_"+h+"="+address)
	}

	scriptOutput := &strings.Builder{}
	cmd.ExtraFiles = []*os.File{requestWriter, replyReader}
	cmd.Stdout = scriptOutput
	cmd.Stderr = scriptOutput
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = requestWriter.Close()
	_ = replyReader.Close() // the script has its own copies of both

	lines := bufio.NewScanner(requestReader)
	for lines.Scan() {
		verb, arg, _ := strings.Cut(lines.Text(), " ")
		o.do(verb, arg)
		fmt.Fprintln(replyWriter, "ok")
	}

	o.step("-") // finishes the last step; steps titled "-" are not reported
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s.sh: %v\n%s", script, err, tail(scriptOutput.String(), 30))
	}
	return slices.DeleteFunc(o.steps, func(s *operation) bool { return s.title == "-" })
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

func link(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Symlink(from, to); err != nil {
		t.Fatal(err)
	}
}

// do handles one request from the script.
func (o *operator) do(verb, arg string) {
	o.t.Helper()
	switch verb {
	case "step":
		o.step(arg)
	case "typed":
		o.countCommand(arg)
	case "copied":
		host, n, _ := strings.Cut(arg, " ")
		o.countCommand(host)
		files, _ := strconv.Atoi(n)
		o.steps[len(o.steps)-1].files += files
	case "start":
		o.start(arg)
	case "restart":
		o.steps[len(o.steps)-1].restarts++
		o.running[arg].Stop()
		o.start(arg)
	case "stop":
		o.steps[len(o.steps)-1].outage = true
		o.running[arg].Stop()
	case "stolen": // the host is off
		o.running[arg].Kill()
		delete(o.running, arg)
	case "healthy":
		o.awaitHealthy()
	case "load":
		o.loads[arg] = newTLSLoad(o, arg)
	case "reload":
		o.loads[arg].reload()
	case "served":
		o.loads[arg].await(true)
	case "refused":
		o.loads[arg].await(false)
	default:
		o.t.Fatalf("unknown request from the script: %q", verb)
	}
}

// step finishes the current step and starts the next one.
func (o *operator) step(title string) {
	now := time.Now()
	if len(o.steps) > 0 {
		last := o.steps[len(o.steps)-1]
		last.took = now.Sub(o.stepStart)
		if app := o.loads["app"]; app != nil {
			last.requests = app.requests.Swap(0)
			last.failed = app.failed.Swap(0)
		}
	}
	o.steps = append(o.steps, &operation{title: title, hosts: map[string]bool{}})
	o.stepStart = now
}

// countCommand counts a command that the operator ran on host.
func (o *operator) countCommand(host string) {
	step := o.steps[len(o.steps)-1]
	step.commands++
	step.hosts[host] = true
}

// start runs the program as systemd does with the settings as EnvironmentFile.
func (o *operator) start(host string) {
	o.running[host] = launch(o.t, host, filepath.Join(o.dir, host), "sh", "-c", `set -a; . ./settings; exec "$0"`, o.program)
}

// awaitHealthy waits until all running members serve, as an operator would between restarts.
func (o *operator) awaitHealthy() {
	o.t.Helper()
	for _, p := range o.running {
		p.AwaitOutput(serveTimeout, "ready to serve client requests")
	}
	if _, err := os.Stat(filepath.Join(o.dir, o.admin+".pem")); err != nil {
		return // the operator has no certificate yet
	}
	for host := range o.running {
		client := o.dial(filepath.Dir(o.admin), filepath.Base(o.admin), host)
		testkit.UntilNoError(o.t, serveTimeout, host+" to serve", func() error {
			ctx, cancel := context.WithTimeout(o.t.Context(), 3*time.Second)
			defer cancel()
			_, err := client.Get(ctx, "nothing")
			return err
		})
		client.Close()
	}
}

// dial returns a client that uses a host's certificate files.
func (o *operator) dial(dir, name string, members ...string) *clientv3.Client {
	o.t.Helper()
	file := func(name string) string { return filepath.Join(o.dir, dir, name) }
	pair, err := tls.LoadX509KeyPair(file(name+".pem"), file(name+"-key.pem"))
	if err != nil {
		o.t.Fatal(err)
	}
	ca, err := os.ReadFile(file("ca.pem"))
	if err != nil {
		o.t.Fatal(err)
	}

	cfg := clientv3.Config{DialTimeout: 5 * time.Second, Logger: zap.NewNop(), TLS: &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}}
	cfg.TLS.RootCAs.AppendCertsFromPEM(ca)
	for _, m := range members {
		cfg.Endpoints = append(cfg.Endpoints, "https://"+o.address[m]+":"+o.client)
	}

	client, err := clientv3.New(cfg)
	if err != nil {
		o.t.Fatal(err)
	}
	return client
}

// tlsLoad is a client that writes continuously with its certificate.
type tlsLoad struct {
	o                *operator
	name             string
	timeout          time.Duration
	requests, failed atomic.Int64

	mu     sync.RWMutex
	client *clientv3.Client
}

func newTLSLoad(o *operator, name string) *tlsLoad {
	o.t.Helper()
	l := &tlsLoad{o: o, name: name, timeout: 5 * time.Second, client: o.dial(name, name, "m1", "m2")} // the timeout is etcdctl's default
	if name != "app" {
		l.timeout = 500 * time.Millisecond // this client will be rejected
	}

	ctx, cancel := context.WithCancel(o.t.Context())
	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			for ctx.Err() == nil {
				l.write()
				time.Sleep(lightLoadPause)
			}
		})
	}

	o.t.Cleanup(func() {
		cancel()
		writers.Wait()
		l.client.Close()
	})
	return l
}

func (l *tlsLoad) write() {
	l.mu.RLock()
	defer l.mu.RUnlock()
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	_, err := l.client.Put(ctx, "/"+l.name+"/key", "")
	l.requests.Add(1)
	if err != nil {
		l.failed.Add(1)
		if l.name == "app" {
			l.o.t.Logf("a request of the application failed: %v", err)
		}
	}
}

// reload reconnects with the current certificate files.
func (l *tlsLoad) reload() {
	l.o.t.Helper()
	next := l.o.dial(l.name, l.name, "m1", "m2")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.client.Close()
	l.client = next
}

// await waits until several consecutive requests all succeed or, if served is false, all fail.
func (l *tlsLoad) await(served bool) {
	l.o.t.Helper()
	defer l.reload() // which waits for the earlier requests, so that none fails in the next step
	testkit.UntilNoError(l.o.t, serveTimeout, fmt.Sprintf("%s to be served: %t", l.name, served), func() error {
		requests := l.requests.Load()
		failed := l.failed.Load()
		testkit.UntilNoError(l.o.t, serveTimeout, l.name+" to ask", func() error {
			if l.requests.Load() < requests+4 {
				return errors.New("too few requests so far")
			}
			return nil
		})
		requests = l.requests.Load() - requests
		failed = l.failed.Load() - failed
		if (served && failed > 0) || (!served && failed < requests) {
			return fmt.Errorf("%d of %d requests failed", failed, requests)
		}
		return nil
	})
}
