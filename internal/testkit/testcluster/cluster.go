package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

// startTimeout bounds how long a member may take to serve.
const startTimeout = 2 * time.Minute

// settleTime is enough for a new cluster to raise its feature level, and to record its incarnation ID
// and host keys. It does that while it already serves.
const settleTime = 2 * time.Second

// realElectionTimeout is the default in real time. A leader steps down after a stall of half its election
// timeout, so a shorter one causes elections on a busy machine.
const realElectionTimeout = 4 * time.Second

// Options change how a cluster is made; the zero value is plaintext.
type Options struct {
	// Configure changes a member's configuration before each start.
	Configure func(index int, cfg *daemon.Config)
	// ElectionTimeout is the product's default in fake time, and 4 seconds in real time. The first
	// election, and the one after a leader stops, do not wait for it.
	ElectionTimeout time.Duration
	// Secure gives the members one cluster secret and https URLs. The cluster begins without users, and with
	// authentication off, unless Closed is set or Configure sets a first state.
	Secure bool
	// Closed leaves a Secure cluster its default first state: authentication is on, and root is the only user.
	Closed bool
	// AutoTLS gives them self-signed certificates and https URLs.
	AutoTLS bool
	// Log receives the log of all members, if it is set. It must be safe for concurrent use.
	Log io.Writer
}

// Cluster is a set of members with links between them.
type Cluster struct {
	Members []*Member
	// SecretFile is the members' --cluster-secret-file, "" without Secure.
	SecretFile string

	opts      Options
	t         testing.TB
	network   *memnet.Network // nil in real time
	links     *links
	log       testkit.Buffer
	dir       string
	scheme    string
	openState string // the default of --first-state, or ""
	created   int    // members so far, those dropped included
}

// Member is one member, running or not.
type Member struct {
	Index     int
	Name      string
	Dir       string // its data directory
	PeerURL   string
	ClientURL string
	// Joins: Extend created it, and it starts with the cluster state "existing".
	Joins bool

	cluster *Cluster
	host    *memnet.Host   // nil in real time
	Daemon  *daemon.Daemon // nil while stopped
	cancel  context.CancelFunc
	exited  chan struct{}
	err     error // set before exited is closed
}

// New creates n members without starting them. If the test fails, it prints their log.
func New(t testing.TB, n int, opts Options) *Cluster {
	t.Helper()
	network := networkOf(t)
	if network == nil {
		requireRealTime(t)
		opts.ElectionTimeout = cmp.Or(opts.ElectionTimeout, realElectionTimeout)
	}

	c := &Cluster{opts: opts, t: t, network: network, links: newLinks()}
	t.Cleanup(c.printLogIfFailed)

	ports := testkit.Ports(t, 2*n)
	dir := t.TempDir()
	scheme := "http"
	if opts.Secure {
		scheme = "https"
		c.SecretFile = newSecretFile(t, filepath.Join(dir, "cluster.secret"))
	}
	if opts.Secure && !opts.Closed {
		c.openState = testkit.WriteOpenState(t, dir)
	}
	if opts.AutoTLS {
		scheme = "https"
	}
	c.dir = dir
	c.scheme = scheme

	for i := range n {
		c.newMember(ports[2*i], ports[2*i+1])
	}
	t.Cleanup(c.Stop)
	return c
}

func (c *Cluster) newMember(peer, client string) *Member {
	i := c.created
	c.created++
	name := fmt.Sprintf("m%d", i+1)
	m := &Member{
		Index: i, Name: name, Dir: filepath.Join(c.dir, name),
		PeerURL: c.scheme + "://127.0.0.1:" + peer, ClientURL: c.scheme + "://127.0.0.1:" + client,
		cluster: c,
	}
	if c.network != nil {
		m.host = c.network.NewHost(memnet.Loopback)
	}

	c.Members = append(c.Members, m)
	c.links.register(i, "127.0.0.1:"+peer)
	return m
}

// Extend creates one more member. Launch it after it was added to the running cluster.
func (c *Cluster) Extend() *Member {
	c.t.Helper()
	ports := testkit.Ports(c.t, 2)
	m := c.newMember(ports[0], ports[1])
	m.Joins = true
	return m
}

// ChangePeerURL gives a stopped member another peer URL, for its next start.
func (m *Member) ChangePeerURL() {
	m.cluster.t.Helper()
	m.SetPeerURL(m.cluster.scheme + "://127.0.0.1:" + testkit.Ports(m.cluster.t, 1)[0])
}

// SetPeerURL is ChangePeerURL with a given URL.
func (m *Member) SetPeerURL(peerURL string) {
	_, addr, _ := strings.Cut(peerURL, "://")
	m.PeerURL = peerURL
	m.cluster.links.register(m.Index, addr)
}

// SwapPeerURLs gives two stopped members each other's peer URL, for their next start.
func (m *Member) SwapPeerURLs(other *Member) {
	m.PeerURL, other.PeerURL = other.PeerURL, m.PeerURL
	for _, e := range []*Member{m, other} {
		m.cluster.links.register(e.Index, strings.TrimPrefix(e.PeerURL, m.cluster.scheme+"://"))
	}
}

// Drop forgets a member that was removed from the cluster, and stops it if it
// still runs.
func (c *Cluster) Drop(m *Member) {
	c.t.Helper()
	c.Members = slices.DeleteFunc(c.Members, func(e *Member) bool { return e == m })
	m.Stop()
}

// Start creates a cluster of n members and waits until all of them serve. In fake time, it also lets the
// cluster settle. To test its first moments, use New, Launch and AwaitReady.
func Start(t testing.TB, n int, opts Options) *Cluster {
	t.Helper()
	c := New(t, n, opts)
	for _, m := range c.Members {
		m.Launch()
	}
	for _, m := range c.Members {
		m.AwaitReady()
	}

	if c.network != nil {
		time.Sleep(settleTime)
	}
	return c
}

// Stop stops every member that runs.
func (c *Cluster) Stop() {
	for _, m := range c.Members {
		m.Stop()
	}
}

// Cut cuts the links between members i and j in both directions.
func (c *Cluster) Cut(i, j int) { c.links.cut(i, j) }

// CutOneWay keeps member i from connecting to member j. Member j can still connect to member i.
func (c *Cluster) CutOneWay(i, j int) { c.links.cutOneWay(i, j) }

// Isolate cuts a member off from all others.
func (c *Cluster) Isolate(i int) {
	for j := range c.Members {
		if j != i {
			c.Cut(i, j)
		}
	}
}

// SetLink sets the latency and bandwidth between two members. It needs fake time.
func (c *Cluster) SetLink(a, b *Member, link memnet.Link) {
	c.t.Helper()
	if c.network == nil {
		c.t.Fatal("links have a latency and a bandwidth only inside testcluster.Run")
	}
	c.network.SetLink(a.host, b.host, link)
}

// SetLinks is SetLink for all pairs of the current members.
func (c *Cluster) SetLinks(link memnet.Link) {
	c.t.Helper()
	for i, a := range c.Members {
		for _, b := range c.Members[:i] {
			c.SetLink(a, b, link)
		}
	}
}

// Heal restores all links that were cut.
func (c *Cluster) Heal() { c.links.heal() }

// Endpoints are the client URLs of all members.
func (c *Cluster) Endpoints() []string {
	var out []string
	for _, m := range c.Members {
		out = append(out, m.ClientURL)
	}
	return out
}

func (c *Cluster) initialCluster() string {
	var pairs []string
	for _, m := range c.Members {
		pairs = append(pairs, m.Name+"="+m.PeerURL)
	}
	return strings.Join(pairs, ",")
}

// HostKeyFile is the key of the member's host, as if each had one of its own.
func (m *Member) HostKeyFile() string { return m.Dir + ".key" }

// Config is the configuration a member starts with.
func (m *Member) Config() daemon.Config {
	cfg := daemon.NewConfig()
	cfg.Name = m.Name
	cfg.DataDir = m.Dir
	cfg.ListenPeerURLs = daemon.MustParseURLs(m.PeerURL)
	cfg.AdvertisePeerURLs = cfg.ListenPeerURLs
	cfg.ListenClientURLs = daemon.MustParseURLs(m.ClientURL)
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	cfg.InitialCluster = m.cluster.initialCluster()
	if m.Joins {
		cfg.InitialClusterState = daemon.ClusterStateExisting
	}

	if cfg.ClusterSecretFile = m.cluster.SecretFile; cfg.ClusterSecretFile != "" {
		cfg.HostKeyFile = m.HostKeyFile()
	}
	cfg.ClientTLS.AutoTLS = m.cluster.opts.AutoTLS
	cfg.PeerTLS.AutoTLS = m.cluster.opts.AutoTLS
	cfg.BcryptCost = 4 // with etcd's 10 and the race detector passwords take seconds

	if timeout := m.cluster.opts.ElectionTimeout; timeout != 0 {
		cfg.ElectionTimeout = timeout
		cfg.HeartbeatInterval = timeout / 10
	}

	dial := new(net.Dialer).DialContext
	if m.host != nil {
		dial = m.host.Dial
		cfg.Listen = m.host.Listen
	}
	cfg.Dial = m.cluster.links.dialer(m.Index, dial)

	if m.cluster.opts.Configure != nil {
		m.cluster.opts.Configure(m.Index, &cfg)
	}
	if cfg.FirstState == "" && cfg.RootPassword == "" {
		cfg.FirstState = m.cluster.openState
	}
	return cfg
}

// Launch starts the member without waiting for it.
func (m *Member) Launch() {
	m.cluster.t.Helper()
	cfg := m.Config()
	if m.host != nil && opensRealSocket(cfg) {
		m.cluster.t.Fatalf("member %s: port 0 and --listen-dns need testcluster.RealTime", m.Name)
	}

	d, err := daemon.New(cfg, m.logger())
	if err != nil {
		m.cluster.t.Fatalf("member %s: %v", m.Name, err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	m.Daemon = d
	m.cancel = cancel
	m.exited = make(chan struct{})
	go func() {
		defer close(m.exited)
		m.err = d.Run(ctx)
	}()
}

// opensRealSocket reports whether a member would bypass Config.Listen, which would stop the fake clock.
func opensRealSocket(cfg daemon.Config) bool {
	urls := slices.Concat(cfg.ListenPeerURLs, cfg.ListenClientURLs)
	portZero := slices.ContainsFunc(urls, func(u url.URL) bool { return u.Port() == "0" })
	return portZero || cfg.ListenDNS != ""
}

// AwaitReady waits until the member serves clients.
func (m *Member) AwaitReady() {
	m.cluster.t.Helper()
	select {
	case <-m.Daemon.Ready():
	case <-m.exited:
		m.cluster.t.Fatalf("member %s exited before it served clients: %v", m.Name, m.err)
	case <-time.After(startTimeout):
		m.cluster.t.Fatalf("member %s does not serve after %v", m.Name, startTimeout)
	}
}

// AwaitExit waits until the member exits without being stopped, and returns its error.
func (m *Member) AwaitExit() error {
	m.cluster.t.Helper()
	select {
	case <-m.exited:
		return m.Shutdown()
	case <-time.After(startTimeout):
		m.cluster.t.Fatalf("member %s has not ended after %v", m.Name, startTimeout)
		return errors.New("unreachable")
	}
}

// AwaitFirstExit waits until one of two members exits without being stopped. It returns the surviving member, and
// the error of the one that exited.
func AwaitFirstExit(a, b *Member) (survivor *Member, err error) {
	a.cluster.t.Helper()
	exited, survivor := a, b
	select {
	case <-a.exited:
	case <-b.exited:
		exited, survivor = b, a
	case <-time.After(startTimeout):
		a.cluster.t.Fatalf("neither %s nor %s has ended after %v", a.Name, b.Name, startTimeout)
	}
	return survivor, exited.Shutdown()
}

// Stop stops the member in an orderly way, if it runs.
func (m *Member) Stop() {
	m.cluster.t.Helper()
	if err := m.Shutdown(); err != nil {
		m.cluster.t.Errorf("member %s: %v", m.Name, err)
	}
}

// Shutdown stops the member, if it runs, and returns its error, even if it had ended before.
func (m *Member) Shutdown() error {
	if m.Daemon == nil {
		return nil
	}
	m.Daemon = nil
	m.cancel()
	<-m.exited
	return m.err
}

// Leader returns the index of the member that most members consider the leader, or -1.
func (c *Cluster) Leader() int {
	votes := map[uint64]int{}
	for _, m := range c.Members {
		if m.Daemon != nil {
			votes[m.Daemon.Leader()]++
		}
	}
	for i, m := range c.Members {
		if m.Daemon != nil && votes[m.Daemon.ID()] > len(c.Members)/2 {
			return i
		}
	}
	return -1
}

// AwaitLeader waits until most members agree on a leader, and returns its index.
func (c *Cluster) AwaitLeader() (leader int) {
	c.t.Helper()
	testkit.Until(c.t, "a leader", func() bool {
		leader = c.Leader()
		return leader >= 0
	})
	return leader
}

// Equal reports whether all running members have the same history up to the same revision, and
// describes what each has.
func (c *Cluster) Equal() (equal bool, state string) {
	equal = true
	first := ""
	for _, m := range c.Members {
		if m.Daemon == nil {
			continue
		}
		revision, hash, err := m.Daemon.HashKV()
		summary := fmt.Sprintf("revision %d hash %08x error %v", revision, hash, err)
		if first == "" {
			first = summary
		}
		equal = equal && err == nil && summary == first
		state += m.Name + ": " + summary + "; "
	}
	return equal, state
}
