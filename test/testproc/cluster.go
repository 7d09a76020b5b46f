package testproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// ReadyTimeout is how long a member may take to serve, from its own start or that of its peers.
const ReadyTimeout = 30 * time.Second

// Cluster is a set of members that run as processes of one test. A test may change its fields, and
// those of its members; they take effect at the next start.
type Cluster struct {
	T       testing.TB
	Dir     string
	Program string        // a binary that takes conclave's flags; empty for Binary
	Secret  string        // the cluster secret file; empty for plaintext
	Find    []string      // the flags by which members find each other; nil for --initial-cluster
	Admin   string        // the directory of the clients' certificate; see Certificate
	NewIP   func() string // gives each member its own address; nil for 127.0.0.1
	Members []*Member

	added int // including the members that were removed
}

// Member is one member of a Cluster, whether it runs or not.
type Member struct {
	Cluster              *Cluster
	Name                 string
	IP                   string // where it listens
	Host                 string // what it advertises
	PeerPort, ClientPort string
	Home                 string // its working directory
	DataDir              string
	Proc                 *Program // of its last start
}

// NewCluster returns a plaintext cluster of n members that have not started.
func NewCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: t.TempDir()}
	for range n {
		c.Add()
	}
	return c
}

// Add gives one more member a name, ports and a directory. It does not tell the running members.
func (c *Cluster) Add() *Member {
	c.T.Helper()
	c.added++
	ports := testkit.Ports(c.T, 2)
	m := &Member{Cluster: c, Name: fmt.Sprint("m", c.added), IP: "127.0.0.1", PeerPort: ports[0], ClientPort: ports[1]}
	if c.NewIP != nil {
		m.IP = c.NewIP()
	}
	m.Host = m.IP
	m.Home = filepath.Join(c.Dir, m.Name)
	m.DataDir = filepath.Join(m.Home, "data")
	if err := os.Mkdir(m.Home, 0o700); err != nil {
		c.T.Fatal(err)
	}
	c.Members = append(c.Members, m)
	return m
}

// Others returns all members except one.
func (c *Cluster) Others(except *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(m *Member) bool { return m == except })
}

func (m *Member) url(host, port string) string {
	if m.Cluster.Secret != "" {
		return "https://" + host + ":" + port
	}
	return "http://" + host + ":" + port
}

// PeerURL returns the URL that the member advertises to its peers.
func (m *Member) PeerURL() string { return m.url(m.Host, m.PeerPort) }

// ClientURL returns the URL at which the member listens for clients.
func (m *Member) ClientURL() string { return m.url(m.IP, m.ClientPort) }

// InitialCluster returns the value of --initial-cluster.
func (c *Cluster) InitialCluster() string {
	return InitialCluster(c.Members, func(m *Member) (string, string) { return m.Name, m.PeerURL() })
}

// Flags returns the member's flags.
func (m *Member) Flags() []string {
	c := m.Cluster
	flags := URLs{
		PeerURL: m.PeerURL(), ListenPeerURL: m.url(m.IP, m.PeerPort),
		ClientURL: m.url(m.Host, m.ClientPort), ListenClientURL: m.ClientURL(),
	}.Flags(m.Name, m.DataDir)
	if c.Secret != "" {
		flags = append(flags, "--cluster-secret-file", c.Secret)
	}
	if c.Find != nil {
		return append(flags, c.Find...)
	}
	return append(flags, "--initial-cluster", c.InitialCluster())
}

// Launch starts the member and does not wait. Further flags override the member's own.
func (m *Member) Launch(flags ...string) *Program {
	t := m.Cluster.T
	program := m.Cluster.Program
	t.Helper()
	if program == "" {
		program = Binary(t)
	}
	m.Proc = Launch(t, m.Name, m.Home, slices.Concat([]string{program}, m.Flags(), flags)...)
	return m.Proc
}

// Launch starts all members and does not wait.
func (c *Cluster) Launch(flags ...string) {
	c.T.Helper()
	for _, m := range c.Members {
		m.Launch(flags...)
	}
}

// Kill kills the given members at the same time, or all members if none is given.
func (c *Cluster) Kill(members ...*Member) {
	var all []*Process
	for _, m := range c.orAll(members) {
		all = append(all, m.Proc.Process)
	}
	KillAll(all...)
}

func (c *Cluster) orAll(members []*Member) []*Member {
	if len(members) == 0 {
		return c.Members
	}
	return members
}

// AwaitReady waits until the member responds to a linearizable read.
func (m *Member) AwaitReady() {
	m.Cluster.T.Helper()
	client := m.Client()
	defer client.Close()
	m.Proc.Await(ReadyTimeout, "to serve", func() error {
		ctx, cancel := context.WithTimeout(m.Cluster.T.Context(), 3*time.Second)
		defer cancel()
		_, err := client.Get(ctx, "nothing")
		return err
	})
}

// AwaitReady waits until all members respond to a linearizable read.
func (c *Cluster) AwaitReady() {
	c.T.Helper()
	for _, m := range c.Members {
		m.AwaitReady()
	}
}

// Leader returns the running member that reports itself as the leader, or nil. If members are given,
// it asks only those.
func (c *Cluster) Leader(among ...*Member) *Member {
	c.T.Helper()
	for _, m := range c.orAll(among) {
		if m.Proc != nil && m.Proc.Running() && m.isLeader() {
			return m
		}
	}
	return nil
}

func (m *Member) isLeader() bool {
	client := m.Client()
	defer client.Close()
	ctx, cancel := context.WithTimeout(m.Cluster.T.Context(), time.Second)
	defer cancel()
	status, err := client.Status(ctx, m.ClientURL())
	return err == nil && status.Leader != 0 && status.Leader == status.Header.MemberId
}

// AwaitLeader waits until Leader finds one.
func (c *Cluster) AwaitLeader(among ...*Member) (leader *Member) {
	c.T.Helper()
	testkit.UntilNoError(c.T, ReadyTimeout, "a leader", func() error {
		if leader = c.Leader(among...); leader == nil {
			return errors.New("no member leads")
		}
		return nil
	})
	return leader
}

// Certificate returns the directory of the clients' certificate, with admin.pem, admin-key.pem and
// ca.pem. Unless Admin is set, it issues one for the user root as soon as a member has the CAs.
func (c *Cluster) Certificate() string {
	c.T.Helper()
	if c.Admin != "" {
		return c.Admin
	}

	dir := filepath.Join(c.Dir, "admin")
	testkit.UntilNoError(c.T, ReadyTimeout, "a client certificate", func() error {
		err := errors.New("no member has the CAs")
		for _, m := range c.Members {
			// Until the member has written this file, starting the command would only waste time.
			_, absent := os.Stat(filepath.Join(m.DataDir, "pki", "client-ca.pem"))
			if m.Proc != nil && absent == nil && err != nil {
				_, err = Try(c.Dir, "", Binary(c.T), "cert", "issue", "--profile", "client", "--cn", "root",
					"--cluster-secret-file", c.Secret, "--data-dir", m.DataDir, "--out", dir)
			}
		}
		return err
	})

	for _, suffix := range []string{".pem", "-key.pem"} {
		testkit.Must(c.T, os.Rename(filepath.Join(dir, "root"+suffix), filepath.Join(dir, "admin"+suffix)))
	}
	c.Admin = dir
	return dir
}

// credentials returns the files of a client, or nil in a plaintext cluster.
func (c *Cluster) credentials() *clientv3.SecureConfig {
	c.T.Helper()
	if c.Secret == "" {
		return nil
	}
	dir := c.Certificate()
	return &clientv3.SecureConfig{
		Cacert: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "admin.pem"), Key: filepath.Join(dir, "admin-key.pem"),
	}
}

// ClientFlags returns the TLS flags of a client command. etcdctl and conclave take the same.
func (c *Cluster) ClientFlags() []string {
	c.T.Helper()
	if files := c.credentials(); files != nil {
		return []string{"--cacert", files.Cacert, "--cert", files.Cert, "--key", files.Key}
	}
	return nil
}

func (m *Member) command(program string, args []string) []string {
	return slices.Concat([]string{program, "--endpoints", m.ClientURL()}, m.Cluster.ClientFlags(), args)
}

// Ctl runs a command of etcdctl or conclave against the member, like Try.
func (m *Member) Ctl(program string, args ...string) (string, error) {
	return Try(m.Cluster.Dir, "", m.command(program, args)...)
}

// Run is Ctl for a command that must succeed.
func (m *Member) Run(program string, args ...string) string {
	m.Cluster.T.Helper()
	return Run(m.Cluster.T, m.Cluster.Dir, m.command(program, args)...)
}

// Retry repeats Ctl until it succeeds and prints a text, which may be empty.
func (m *Member) Retry(want, program string, args ...string) string {
	m.Cluster.T.Helper()
	return Retry(m.Cluster.T, m.Cluster.Dir, want, m.command(program, args)...)
}

// ClientConfig returns the settings of a client of the given members, or of all members if none is given.
func (c *Cluster) ClientConfig(members ...*Member) clientv3.Config {
	c.T.Helper()
	spec := clientv3.ConfigSpec{DialTimeout: 5 * time.Second, Secure: c.credentials()}
	for _, m := range c.orAll(members) {
		spec.Endpoints = append(spec.Endpoints, m.ClientURL())
	}
	config, err := clientv3.NewClientConfig(&spec, zap.NewNop())
	testkit.Must(c.T, err)
	config.Logger = zap.NewNop()
	config.DialOptions = []grpc.DialOption{ReconnectQuickly}
	return *config
}

// Client returns a new client with ClientConfig. It is closed when the test ends.
func (c *Cluster) Client(members ...*Member) *clientv3.Client {
	c.T.Helper()
	return NewClient(c.T, c.ClientConfig(members...))
}

// NewClient returns a client that does not log, and reconnects quickly. It is closed when the test ends.
func NewClient(t testing.TB, config clientv3.Config, options ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	config.Logger = zap.NewNop()
	config.DialOptions = slices.Concat([]grpc.DialOption{ReconnectQuickly}, config.DialOptions, options)

	client, err := clientv3.New(config)
	testkit.Must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// Client returns a new client of only this member.
func (m *Member) Client() *clientv3.Client {
	m.Cluster.T.Helper()
	return m.Cluster.Client(m)
}

// LoadWriters is the number of writers of Cluster.StartLoad.
const LoadWriters = 4

// StartLoad starts writers that use the given members, or all members if none is given. They stop when
// the test ends.
func (c *Cluster) StartLoad(pause time.Duration, members ...*Member) *Load {
	c.T.Helper()
	var writers []Writer
	for range LoadWriters {
		writers = append(writers, Put(c.Client(members...), 5*time.Second))
	}
	l := StartLoad(pause, writers...)
	c.T.Cleanup(l.Stop)
	return l
}
