package overload_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

type limits struct{ memory, descriptors int }

var overloadLimits = limits{memory: 512 << 20, descriptors: 1024}

// member is a process with limits, which is restarted when it exits.
type member struct {
	*testproc.Host
	t         *testing.T
	output    string           // the beginning of the paths of its log and its profiles
	cgroup    *testproc.Cgroup // nil if the memory limit is not enforced
	limits    limits
	grace     time.Duration      // if set, kill sends SIGTERM first and waits this long
	nearLimit chan struct{}      // signals that the memory use approaches the limit
	cancel    context.CancelFunc // ends supervise
	running   sync.WaitGroup

	// These are valid when nothing is running.
	exits, peakMemory, peakDescriptors int
}

func newMember(t *testing.T, name, outputDir string, l limits) *member {
	host, err := testproc.NewHost(name, t.TempDir(), "https")
	testkit.Must(t, err)
	m := &member{Host: host, t: t, limits: l, output: filepath.Join(outputDir, name), nearLimit: make(chan struct{}, 1)}
	m.Log = m.output + ".log"
	if *enforce {
		if m.cgroup, err = testproc.NewCgroup(m.Home, l.memory); err != nil {
			m.logf("gets GOMEMLIMIT instead of a cgroup: %v", err)
		} else {
			t.Cleanup(func() { testkit.Must(t, m.cgroup.Remove()) })
		}
	}
	t.Cleanup(m.running.Wait)
	return m
}

func (m *member) logf(format string, args ...any) {
	m.t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), m.Name, fmt.Sprintf(format, args...))
}

// setCommand wraps argv in a shell that sets the limits, because the program reads them only at its start.
func (m *member) setCommand(argv []string) {
	if m.cgroup != nil {
		argv = m.cgroup.Wrap(argv)
	} else {
		// Go's limit is soft, so it must be below the one that the test enforces. A member chooses the same for a cgroup.
		argv = append([]string{"env", fmt.Sprint("GOMEMLIMIT=", m.limits.memory/8*7)}, argv...)
	}

	script := fmt.Sprintf(`ulimit -n %d && exec "$@"`, m.limits.descriptors)
	m.Program = "sh"
	m.Args = append([]string{"-c", script, m.Name}, argv...)
}

// start runs the program until ctx is done or kill is called.
func (m *member) start(ctx context.Context) {
	ctx, m.cancel = context.WithCancel(ctx)
	m.running.Go(func() { m.supervise(ctx) })
}

// kill kills the program. It is not restarted, and that does not count as an exit.
func (m *member) kill() {
	m.cancel()
	m.running.Wait()
}

// supervise keeps the program running until ctx is done.
func (m *member) supervise(ctx context.Context) {
	for ctx.Err() == nil {
		if err := m.Start(); err != nil {
			m.t.Error(err)
			return
		}
		err := m.monitor(ctx, m.Process)
		if err == nil && m.grace > 0 {
			err = m.Process.Stop(m.grace)
		}
		m.Process.Kill()
		if err != nil {
			m.exits++
			m.logf("%v", err)
			wait.For(ctx, time.Second)
		}
	}
}

// monitor returns an error as soon as the process exits or passes its memory limit.
func (m *member) monitor(ctx context.Context, p *testproc.Process) error {
	memory := 0
	// Request a heap profile at 70% of the limit, and after each further 5%.
	profileAt := m.limits.memory * 7 / 10
	for range wait.Every(ctx, 25*time.Millisecond) {
		if !p.Running() {
			return fmt.Errorf("exited (%v) after it had used %d MiB", p.Cmd.ProcessState, memory>>20)
		}

		memory = max(memory, anonymousMemory(p.Pid()))
		m.peakMemory = max(m.peakMemory, memory)
		m.peakDescriptors = max(m.peakDescriptors, openDescriptors(p.Pid()))
		if memory > m.limits.memory {
			return fmt.Errorf("passed its limit with %d MiB, and was killed", memory>>20)
		}

		if memory > profileAt {
			profileAt = memory + m.limits.memory/20
			wait.Signal(m.nearLimit)
		}
	}
	return nil
}

var rssAnon = regexp.MustCompile(`RssAnon:\s*(\d+) kB`)

// anonymousMemory leaves out the mapped database, whose pages the kernel can reclaim. It is 0 after an exit.
func anonymousMemory(pid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	match := rssAnon.FindSubmatch(status)
	if match == nil {
		return 0
	}
	kib, _ := strconv.Atoi(string(match[1]))
	return kib << 10
}

func openDescriptors(pid int) int {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	if info, err := os.Stat(dir); err == nil && info.Size() > 0 {
		return int(info.Size()) // recent kernels report the number, which is much cheaper
	}
	entries, _ := os.ReadDir(dir)
	return len(entries)
}

// saveProfiles saves a heap profile whenever the member comes nearer to its limit.
func (m *member) saveProfiles(ctx context.Context, root *tls.Config) {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: root}, Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()

	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(2 * time.Second):
			download(client, m.ClientURL+"/version") // keeps a connection, since a full member accepts none
		case <-m.nearLimit:
			path := m.output + time.Now().Format("-150405.000") + ".heap"
			profile, err := download(client, m.ClientURL+"/debug/pprof/heap")
			if err == nil {
				err = os.WriteFile(path, profile, 0o600)
			}
			if err != nil {
				m.logf("is near its limit; no heap profile: %v", err)
			} else {
				m.logf("is near its limit; saved %s", filepath.Base(path))
			}
		}
	}
}

func download(client *http.Client, url string) ([]byte, error) {
	resp, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	return io.ReadAll(resp.Body)
}
