package sidefaults

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	// nobody is the user and the group of the members. Permissions would not restrict root.
	nobody = 65534

	startTimeout = 40 * time.Second
	stopTimeout  = 15 * time.Second
)

// programs are shared by all cells.
type programs struct {
	conclave string
	faultfs  func() (string, error)
}

func newPrograms(t *testing.T) programs {
	dir := publicDirectory(t)
	top, err := testproc.Repository()
	testkit.Must(t, err)

	testproc.Run(t, dir, "install", testproc.Binary(t), "conclave") // the repository may be private
	return programs{
		conclave: filepath.Join(dir, "conclave"),
		faultfs:  sync.OnceValues(func() (string, error) { return faultdisk.Build(t.Context(), top, dir) }),
	}
}

// publicDirectory returns a temporary directory that a member can read, but not change.
func publicDirectory(t *testing.T) string {
	dir := testkit.SocketDir(t)
	testkit.Must(t, os.Chmod(dir, 0o755))
	return dir
}

// A cell is one member with one fault.
type cell struct {
	row
	programs
	t     *testing.T
	fault fault
	home  string

	// The row's setUp changes these.
	flags    map[string]string
	env      []string
	wrapper  []string          // precedes the member's command line
	targets  map[string]target // by the name of their row
	progress func() int64      // grows while the side job works; nil if there is no job to observe
	endpoint string
	client   *http.Client
	// hangOnRead makes a hanging file block reads instead of opens, for a member that opens it without waiting.
	hangOnRead bool

	process  *testproc.Process
	revision int64 // of the last acknowledged write
}

func newCell(t *testing.T, p programs, r row, f fault) *cell {
	c := &cell{row: r, programs: p, t: t, fault: f, home: publicDirectory(t), targets: map[string]target{}}
	c.client = &http.Client{Timeout: 10 * time.Second, Transport: new(http.Transport)}
	c.flags = map[string]string{"name": "m1", "data-dir": c.directory("data-dir")}
	c.listenForPeers("http")
	c.listenForClients("http")
	return c
}

func (c *cell) listenForPeers(scheme string) {
	url := scheme + "://" + c.port("listen-peer-urls")
	c.flags["listen-peer-urls"] = url
	c.flags["initial-advertise-peer-urls"] = url
}

func (c *cell) listenForClients(scheme string) {
	c.endpoint = scheme + "://" + c.port("listen-client-urls")
	c.flags["listen-client-urls"] = c.endpoint
	c.flags["advertise-client-urls"] = c.endpoint
}

// command returns a conclave command with the member's user, environment and flags.
func (c *cell) command(ctx context.Context, args ...string) *exec.Cmd {
	id := strconv.Itoa(nobody)
	asNobody := []string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups", "--pdeathsig", "keep", c.conclave}
	argv := slices.Concat(c.wrapper, asNobody, args)
	for _, name := range slices.Sorted(maps.Keys(c.flags)) {
		argv = append(argv, "--"+name+"="+c.flags[name])
	}

	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = c.home
	cmd.Env = append([]string{"PATH=/usr/bin:/bin", "HOME=" + c.home}, c.env...)
	cmd.WaitDelay = time.Second
	return cmd
}

func (c *cell) launch() {
	p, err := testproc.Start(c.command(c.t.Context()), filepath.Join(c.home, "output"))
	testkit.Must(c.t, err)
	c.process = p

	c.t.Cleanup(func() {
		p.Kill()
		if c.t.Failed() && p == c.process {
			c.t.Logf("the member's last output:\n%s", testproc.Tail(p.Output(), 8))
		}
	})
}

// start returns when the member has served a write.
func (c *cell) start() {
	c.t.Helper()
	c.launch()
	err := testproc.Poll(startTimeout, func() error {
		if !c.process.Running() {
			c.t.Fatalf("the member does not start: %s", testproc.Tail(c.process.Output(), 1))
		}
		return c.write()
	})
	if err != nil {
		c.t.Fatalf("the member's start hangs: %v", err)
	}
}

func (c *cell) stop() {
	c.t.Helper()
	c.client.CloseIdleConnections()
	err := c.process.Stop(stopTimeout)
	failed := c.process.Cmd.ProcessState.ExitCode() > 0 // like etcd, it raises the signal again after a shutdown
	if err != nil || failed {
		c.t.Errorf("the member does not stop gracefully: %v (%v)\n%s", err, c.process.Err, testproc.Tail(c.process.Output(), 3))
	}
}

// form gives the member its data, with the flags that are set so far.
func (c *cell) form() {
	c.start()
	c.stop()
}

// write puts a key. It fails the test if the revision shows that an earlier write was lost.
func (c *cell) write() error {
	resp, err := c.client.Post(c.endpoint+"/v3/kv/put", "application/json", strings.NewReader(`{"key": "aw=="}`))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}

	var put struct {
		Header struct {
			Revision int64 `json:",string"`
		}
	}
	testkit.Must(c.t, json.Unmarshal(body, &put))
	if put.Header.Revision <= c.revision {
		c.t.Fatalf("a write has revision %d, after revision %d", put.Header.Revision, c.revision)
	}
	c.revision = put.Header.Revision
	return nil
}

// metric returns the value of a metric without labels, or 0 if the member does not have it yet.
func (c *cell) metric(name string) int64 {
	text, _, err := testproc.URLs{MetricsURL: c.endpoint}.Get("/metrics", c.client.Timeout)
	testkit.Must(c.t, err)

	var value float64
	if _, rest, ok := strings.Cut(text, "\n"+name+" "); ok {
		_, err = fmt.Sscan(rest, &value)
		testkit.Must(c.t, err)
	}
	return int64(value)
}

// doctor runs conclave doctor on the host, and returns a line "STATE CHECK: MESSAGE" for each finding.
func (c *cell) doctor() string {
	ctx, cancel := context.WithTimeout(c.t.Context(), startTimeout)
	defer cancel()

	var stderr bytes.Buffer
	cmd := c.command(ctx, "doctor", "-w", "json")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		c.t.Fatal("doctor hangs")
	}
	if err != nil && len(out) == 0 && strings.Contains(stderr.String(), "--"+c.flag) {
		return "failed settings: " + stderr.String()
	}

	var results []struct {
		State, Check string
		Conditions   []struct{ Message string }
	}
	if err := json.Unmarshal(out, &results); err != nil {
		c.t.Fatalf("doctor: %v\n%s%s", err, out, &stderr)
	}

	var text strings.Builder
	for _, r := range results {
		for _, condition := range r.Conditions {
			fmt.Fprintf(&text, "%s %s: %s\n", r.State, r.Check, condition.Message)
		}
	}
	return text.String()
}
