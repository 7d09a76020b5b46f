//go:build interop

package takeovers_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	stepTimeout    = 90 * time.Second
	requestTimeout = 3 * time.Second
)

// A cluster runs etcd or conclave, with the same flags and directories.
type cluster struct {
	scenario
	t        *testing.T
	members  []*member
	tlsFlags []string
}

type member struct {
	testproc.URLs
	name   string
	home   string // contains dataDir and walDir
	client *clientv3.Client
	proc   *testproc.Program
}

func newCluster(t *testing.T, s scenario) *cluster {
	c := &cluster{scenario: s, t: t, tlsFlags: s.TLS.flags(t)}
	scheme := "http"
	var config clientv3.Config
	if s.TLS != noTLS {
		scheme = "https"
		config.TLS = &tls.Config{InsecureSkipVerify: true} // the certificates are self-signed
	}
	for i := range s.Members {
		urls, err := testproc.NewURLs(scheme)
		testkit.Must(t, err)
		config.Endpoints = []string{urls.ClientURL}
		client := testproc.NewClient(t, config)
		c.members = append(c.members, &member{URLs: urls, name: fmt.Sprint("m", i), home: t.TempDir(), client: client})
	}
	return c
}

func (c *cluster) launch(m *member, program string) {
	peers := testproc.InitialCluster(c.members, func(m *member) (string, string) { return m.name, m.PeerURL })
	argv := slices.Concat([]string{program, "--initial-cluster", peers}, m.Flags(m.name, dataDir), c.tlsFlags)
	if c.WALDir {
		argv = append(argv, "--wal-dir", walDir)
	}
	if c.Snapshots {
		argv = append(argv, "--snapshot-count", "100")
	}
	m.proc = testproc.Launch(c.t, m.name+"-"+filepath.Base(program), m.home, argv...)
}

// startEtcd starts all members, and waits until they serve.
func (c *cluster) startEtcd() {
	program := testproc.Tool(c.t, "etcd")
	if c.Etcd == "3.4" {
		program = filepath.Join(filepath.Dir(program), "..", "etcd-3.4", "etcd") // from test/interop/debian-etcd.sh
	}
	for _, m := range c.members {
		c.launch(m, program)
	}
	for _, m := range c.members {
		c.retry(m, "to serve", m.read)
	}
}

func (c *cluster) stopEtcd(signal syscall.Signal) {
	for _, i := range c.StopOrder {
		proc := c.members[i].proc
		testkit.Must(c.t, proc.Signal(signal))
		if c.StopInTurn {
			proc.AwaitExit(stepTimeout)
			time.Sleep(c.StopGap)
		}
	}
	for _, m := range c.members {
		m.proc.AwaitExit(stepTimeout)
	}
}

// startConclave starts all members, and waits until each serves or has exited. It returns those that have exited.
func (c *cluster) startConclave() []*member {
	for _, i := range c.StartOrder {
		time.Sleep(c.StartGap)
		c.launch(c.members[i], testproc.Binary(c.t))
	}
	if c.KillAt != "" {
		c.interruptConversion()
	}
	for _, m := range c.members {
		c.retry(m, "to serve or exit", func(ctx context.Context) error {
			if !m.proc.Running() {
				return nil
			}
			return m.read(ctx)
		})
	}
	return c.exited()
}

func (c *cluster) exited() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.proc.Running() })
}

// interruptConversion kills conclave while it converts, and starts it again. It does nothing after a refusal.
func (c *cluster) interruptConversion() {
	first := -1
	testkit.Until(c.t, "a conversion or a refusal", func() bool {
		// A busy machine can miss stagingDir, which exists only briefly.
		first = slices.IndexFunc(c.members, func(m *member) bool { return m.hasFile(c.KillAt) || m.hasFile(keptDir) })
		return first >= 0 || len(c.exited()) > 0
	})
	if first < 0 {
		return
	}

	victims := []*member{c.members[first]}
	if c.KillAll {
		victims = c.members
	}
	for _, m := range victims {
		testkit.Must(c.t, m.proc.Signal(syscall.SIGKILL))
	}

	for _, m := range victims {
		m.proc.AwaitExit(stepTimeout)
		c.t.Logf("killed %s; %s: %t, %s: %t", m.name, stagingDir, m.hasFile(stagingDir), keptDir, m.hasFile(keptDir))
		c.launch(m, testproc.Binary(c.t))
	}
}

// retry repeats a request until it succeeds. The member must not exit before that.
func (c *cluster) retry(m *member, description string, request func(context.Context) error) {
	c.t.Helper()
	m.proc.Await(stepTimeout, description, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
		defer cancel()
		return request(ctx)
	})
}

func (m *member) read(ctx context.Context) error {
	_, err := m.client.Get(ctx, "key")
	return err
}

func (m *member) write(ctx context.Context) error {
	_, err := m.client.Put(ctx, "key", "value")
	return err
}

func (m *member) hasFile(name string) bool {
	_, err := os.Stat(filepath.Join(m.home, dataDir, name))
	return err == nil
}
