//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var fleetTests = flag.Bool("fleet", false, "run the tests that replace whole hosts with the default timeouts (minutes)")

const (
	// fleetName has the address records of all hosts.
	fleetName = "conclave.example.com"
	// fleetTimeout covers the default of --replace-dead-after on a busy machine.
	fleetTimeout = 3 * time.Minute
	// retryBudget is how long a writer retries one request.
	retryBudget = 30 * time.Second
)

// fleet is an auto-scaling group: hosts with one command line, and a DNS zone that lists them.
type fleet struct {
	*lan
	t       *testing.T
	flags   []string
	records func(*zone, *host)
	secret  string
	dns     *nameServer
	serial  int
	listed  []*host
	procs   map[*host]*process

	config    clientv3.Config // with an administrator's certificate, and without endpoints
	observers map[string]*clientv3.Client
}

func addressRecord(z *zone, h *host) { z.addA("conclave", h.addr) }

// newFleet starts the DNS server. records adds a host to its zone.
func newFleet(t *testing.T, records func(*zone, *host), flags ...string) *fleet {
	t.Helper()
	if !*fleetTests {
		testkit.SkipForSuite(t, "autopilot", "takes minutes, and needs root")
	}
	t.Parallel()
	needRoot(t)
	f := &fleet{lan: newLAN(t, 0), t: t, records: records, secret: newSecret(t, t.TempDir()), serial: 1, procs: map[*host]*process{}}
	f.flags = slices.Concat(flags, []string{"--cluster-size", "3", "--cluster-secret-file", "/etc/cluster.secret", "--data-dir", "/var/lib/conclave"})
	f.dns = startBind9(t, &zone{}, hubAddr, "53", f.hub.command()...)
	return f
}

// list replaces the hosts in DNS.
func (f *fleet) list(hosts ...*host) {
	f.t.Helper()
	z := &zone{}
	for _, h := range hosts {
		f.records(z, h)
	}
	f.listed = slices.Clone(hosts)
	f.serial = f.serial + 1
	f.dns.publish(f.t, z, f.serial)
}

func (f *fleet) unlist(h *host) {
	f.t.Helper()
	f.list(slices.DeleteFunc(f.listed, func(e *host) bool { return e == h })...)
}

// boot adds a host to DNS, and starts it.
func (f *fleet) boot(h *host) *host {
	f.t.Helper()
	mustRun(f.t, "", "cp", "-p", f.secret, filepath.Join(h.home, "etc", "cluster.secret"))
	f.list(append(f.listed, h)...)
	f.start(h)
	return h
}

func (f *fleet) start(h *host) {
	f.t.Helper()
	f.procs[h] = launch(f.t, h.name, h.home, h.command(append([]string{conclave}, f.flags...)...)...)
}

// unplug disconnects a host, so that its peers and clients get no response at all.
func (f *fleet) unplug(h *host) {
	f.t.Helper()
	mustRun(f.t, "", "ip", "-n", h.namespace, "link", "set", "eth0", "down")
}

// shutDown, crash and powerOff are the ways in which a host goes down.
func (f *fleet) shutDown(h *host) { f.procs[h].Stop(); f.unplug(h) }
func (f *fleet) crash(h *host)    { f.procs[h].Kill(); f.unplug(h) }
func (f *fleet) powerOff(h *host) { f.unplug(h); f.procs[h].Kill() }

// wipe kills a member, and restarts it with an empty disk.
func (f *fleet) wipe(h *host) {
	f.t.Helper()
	f.procs[h].Kill()
	mustRun(f.t, "", "rm", "-r", h.dataDir())
	f.start(h)
}

func (h *host) dataDir() string { return filepath.Join(h.home, "lib", "conclave") }

// dial connects from the hub's namespace, and resolves names with the fleet's DNS server.
func (f *fleet) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer own.Close()

	hub, err := os.Open(filepath.Join("/run/netns", f.hub.namespace))
	if err != nil {
		return nil, err
	}
	defer hub.Close()

	if err := unix.Setns(int(hub.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	// Restore the thread's namespace instead of letting it exit: the kernel would kill the processes that it has started.
	defer func() {
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err)
		}
	}()

	// A parallel attempt for the other address family would run on another thread.
	return (&net.Dialer{Resolver: f.resolver(), FallbackDelay: -1}).DialContext(ctx, network, addr)
}

func (f *fleet) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return f.dial(ctx, network, f.dns.addr)
	}}
}

// awaitFormed waits for the first cluster, and issues the certificate of all clients.
func (f *fleet) awaitFormed() {
	f.t.Helper()
	for _, h := range f.listed {
		f.procs[h].AwaitOutput(fleetTimeout, "serving client traffic securely")
	}

	mustRun(f.t, f.hub.home, conclave, "cert", "issue", "root", "--cluster-secret-file", f.secret, "--data-dir", f.listed[0].dataDir())
	file := func(name string) string { return filepath.Join(f.hub.home, name) }
	config, err := clientv3.NewClientConfig(&clientv3.ConfigSpec{
		Secure: &clientv3.SecureConfig{Cert: file("root.pem"), Key: file("root-key.pem"), Cacert: file("ca.pem")},
		// Without pings, a client never notices that a host has lost power.
		KeepAliveTime: 10 * time.Second, KeepAliveTimeout: 2 * time.Second,
	}, zap.NewNop())
	if err != nil {
		f.t.Fatal(err)
	}

	f.config = *config
	f.observers = map[string]*clientv3.Client{}
	f.config.Logger = zap.NewNop()
	f.config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return f.dial(ctx, "tcp", addr)
	})}
	f.awaitVoters(f.listed...)
}

// client returns etcd's client for a name or address.
func (f *fleet) client(hostname string, options ...grpc.DialOption) *clientv3.Client {
	f.t.Helper()
	config := f.config
	config.Endpoints = []string{"https://" + net.JoinHostPort(hostname, "2379")}
	config.DialOptions = slices.Concat(config.DialOptions, options)
	c, err := clientv3.New(config)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	return c
}

// observer returns the client that checks one host. It reconnects often, so that it does not
// add to the measured times.
func (f *fleet) observer(h *host) *clientv3.Client {
	f.t.Helper()
	name := f.hostname(h)
	if f.observers[name] == nil {
		const delay = 250 * time.Millisecond
		f.observers[name] = f.client(name, grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: delay, Multiplier: 1, MaxDelay: delay}, MinConnectTimeout: 5 * time.Second,
		}))
	}
	return f.observers[name]
}

// status returns the status of a host's member, and its linearizable member list.
func (f *fleet) status(h *host) (*pb.StatusResponse, *clientv3.MemberListResponse, error) {
	c := f.observer(h)
	ctx, cancel := context.WithTimeout(f.t.Context(), fleetTimeout)
	defer cancel()
	list, err := c.MemberList(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", h.name, err)
	}
	status, err := pb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	return status, list, err
}

// awaitStatus is status for a host that must respond.
func (f *fleet) awaitStatus(h *host) (status *pb.StatusResponse, list *clientv3.MemberListResponse) {
	f.t.Helper()
	testkit.UntilNoError(f.t, fleetTimeout, "the status of "+h.name, func() (err error) {
		status, list, err = f.status(h)
		return err
	})
	return status, list
}

// awaitVoters waits for full fault tolerance: the hosts are the only voters, each has the right
// addresses in the member list, and each completes a linearizable read. It returns their member IDs.
func (f *fleet) awaitVoters(hosts ...*host) (ids []uint64) {
	f.t.Helper()
	testkit.UntilNoError(f.t, fleetTimeout, "the voters", func() error {
		ids = nil
		for _, h := range slices.Backward(hosts) { // the newest is the last to be ready
			status, list, err := f.status(h)
			if err != nil {
				return err
			}
			voters := slices.DeleteFunc(list.Members, (*pb.Member).GetIsLearner)
			isSelf := func(m *pb.Member) bool { return m.ID == status.Header.MemberId && f.runsOn(m, h) }
			if len(voters) != len(hosts) || !slices.ContainsFunc(voters, isSelf) {
				return fmt.Errorf("%s is member %x at %s, and lists the voters %v", h.name, status.Header.MemberId, h.addr, voters)
			}
			ids = slices.Insert(ids, 0, status.Header.MemberId)
		}
		return nil
	})
	return ids
}

// hostname returns the host in a member's URLs.
func (f *fleet) hostname(h *host) string {
	if slices.Contains(f.flags, "--discovery-srv") {
		return h.name + ".example.com"
	}
	return h.addr
}

// runsOn reports whether all URLs of a member lead to a host.
func (f *fleet) runsOn(m *pb.Member, h *host) bool {
	return len(m.ClientURLs) > 0 && !slices.ContainsFunc(slices.Concat(m.PeerURLs, m.ClientURLs), func(u string) bool {
		return !strings.Contains(u, "//"+f.hostname(h)+":")
	})
}

// fleetWriters are two of etcd's clients that know nothing but fleetName. The first has the name as
// its only endpoint. The second resolves it every second, and sets the addresses as its endpoints.
type fleetWriters struct {
	*testproc.Load
	f        *fleet
	reported int // the writes up to the last report
}

func (f *fleet) startWriters() *fleetWriters {
	byName := f.client(fleetName)
	byAddresses := f.client(fleetName)
	w := &fleetWriters{f: f, Load: testproc.StartLoad(20*time.Millisecond, retryingWriter(byName), retryingWriter(byAddresses))}
	var resolving sync.WaitGroup
	resolving.Go(func() { w.resolve(f.t.Context(), byAddresses) })
	f.t.Cleanup(func() {
		w.Stop()
		resolving.Wait()
		if err := errors.Join(w.Failures()...); err != nil {
			f.t.Errorf("after retries for %s: %v", retryBudget, err)
		}
	})
	return w
}

func (w *fleetWriters) resolve(ctx context.Context, c *clientv3.Client) {
	for range wait.Every(ctx, time.Second) {
		addrs, err := w.f.resolver().LookupHost(ctx, fleetName+".")
		if err != nil {
			continue // keep the previous addresses
		}
		for i, addr := range addrs {
			addrs[i] = "https://" + net.JoinHostPort(addr, "2379")
		}
		c.SetEndpoints(addrs...)
	}
}

// retryingWriter returns a writer that retries each write for retryBudget.
func retryingWriter(c *clientv3.Client) testproc.Writer {
	return func(ctx context.Context, key string) (int64, error) {
		for began := time.Now(); ; {
			revision, err := createKey(ctx, c, key)
			if err == nil || time.Since(began) > retryBudget || !wait.For(ctx, 50*time.Millisecond) {
				return revision, err
			}
		}
	}
}

// createKey writes a key unless an earlier attempt has done so, and returns its revision.
func createKey(ctx context.Context, c *clientv3.Client, key string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), "=", 0)).Then(clientv3.OpPut(key, key)).Else(clientv3.OpGet(key)).Commit()
	switch {
	case err != nil:
		return 0, err
	case r.Succeeded:
		return r.Header.Revision, nil
	}
	return r.Responses[0].GetResponseRange().Kvs[0].ModRevision, nil
}

// report waits until both writers make progress, and logs the duration of a step.
func (w *fleetWriters) report(step string, took time.Duration) {
	w.f.t.Helper()
	var slowest [2]time.Duration
	now := time.Now()
	testkit.UntilNoError(w.f.t, fleetTimeout, "the writers", func() error {
		var last [2]time.Time
		for _, write := range w.Acknowledged()[w.reported:] {
			slowest[write.Writer] = max(slowest[write.Writer], write.Ended.Sub(write.Began).Round(10*time.Millisecond))
			last[write.Writer] = write.Ended
		}
		if last[0].Before(now) || last[1].Before(now) {
			return errors.New("no write has succeeded")
		}
		return nil
	})
	w.reported = len(w.Acknowledged())
	w.f.t.Logf("%5.1fs  %s (slowest writes: %v by name, %v by addresses)", took.Seconds(), step, slowest[0], slowest[1])
}

// verify stops the writers, and checks that each host has every acknowledged write.
func (w *fleetWriters) verify(hosts ...*host) {
	w.f.t.Helper()
	w.Stop()
	acked := w.Acknowledged()
	for _, h := range hosts {
		acked.Verify(w.f.t, h.name, w.f.observer(h))
	}
	w.f.t.Logf("checked %d acknowledged writes on %d hosts", len(acked), len(hosts))
}
