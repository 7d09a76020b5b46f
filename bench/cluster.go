package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

// members is the size of a cluster without a flag.
const members = 3

// readyTimeout bounds the wait for a started cluster or member.
const readyTimeout = 60 * time.Second

// member is one member of a cluster.
type member struct {
	name   string
	client string           // host:port of the client port
	peer   string           // host:port of the peer port
	listen string           // host:port on which it listens for peers, if peer is a proxy; else empty
	http   string           // host:port of a separate client port for HTTP, or empty
	data   string           // data directory
	state  string           // its --initial-cluster-state
	disk   *faultdisk.Disk  // the member's own disk, or nil
	cgroup *testproc.Cgroup // limits its memory, or nil
	proc   *process
	conn   *grpc.ClientConn
}

// cluster is one cluster that is measured.
type cluster struct {
	system      string
	binary      string
	dir         string   // holds data directories and logs
	certs       *certs   // nil: plaintext
	root        *certs   // of the user root; only in the recommended configuration
	secret      string   // cluster secret file, used instead of certs; may be empty
	memory      int      // bytes for each member and command; 0: no limit
	flags       []string // further flags of each member; {data} stands for its data directory
	find        []string // flags by which the members find each other; nil: a static list
	members     []*member
	helpers     []*process // other processes that end with the cluster
	cgroups     []*testproc.Cgroup
	workstation member // stands for the host of client commands
	fail        context.CancelCauseFunc
	stopped     bool
	// killAtStop saves the seconds in which the last member of etcd tries to transfer leadership.
	killAtStop bool
}

// startCluster starts the members of one system, and waits until each of them accepts a write.
// The bench stops the cluster at its end, even after an error. flags are added to each command
// line of etcd or conclave.
func (b *bench) startCluster(ctx context.Context, system string, flags ...string) (*cluster, error) {
	k, err := b.newCluster(system, flags...)
	if err != nil {
		return nil, err
	}

	if b.recommended {
		err = b.startRecommended(ctx, k)
	} else {
		err = b.startMembers(k)
	}
	if err != nil {
		return nil, err
	}

	for _, m := range k.members {
		if err := k.awaitWrite(ctx, m); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// startMembers starts the members, and does not wait for them.
func (b *bench) startMembers(k *cluster) error {
	for _, m := range k.members {
		if err := b.mountDisk(k, m); err != nil {
			return err
		}
		if err := k.start(m); err != nil {
			return err
		}
	}
	return nil
}

// newCluster returns a cluster whose members have addresses, but have not started.
func (b *bench) newCluster(system string, flags ...string) (*cluster, error) {
	if system == conclaveSystem {
		flags = append(strings.Fields(b.flags), flags...)
	}
	k := &cluster{system: system, binary: b.binaries[system], flags: flags, memory: b.memory << 20, fail: b.fail, killAtStop: b.killAtStop}
	if b.secured(system) {
		k.certs = b.certs
	}

	var err error
	if k.dir, err = os.MkdirTemp(b.dir, system+"-"); err != nil {
		return nil, err
	}
	b.clusters = append(b.clusters, k)

	ports, err := freePorts(2 * b.members)
	if err != nil {
		return nil, err
	}
	for i := range b.members {
		if err := k.add(ports[2*i], ports[2*i+1]); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// add adds one more member with its addresses, without starting it.
func (k *cluster) add(client, peer string) error {
	m := &member{name: fmt.Sprintf("m%d", len(k.members)+1), client: client, peer: peer, state: "new"}
	m.data = filepath.Join(k.dir, m.name+".data")
	if err := k.dial(m); err != nil {
		return err
	}
	k.members = append(k.members, m)
	return nil
}

// dial prepares the connection to a member, which opens at the first request.
func (k *cluster) dial(m *member) error {
	conn, err := grpc.NewClient(m.client, k.certs.dialOption())
	if err != nil {
		return fmt.Errorf("prepare the connection to %s %s: %w", k.system, m.name, err)
	}
	m.conn = conn
	return nil
}

// mountDisk mounts the member's own disk, if members have one.
func (b *bench) mountDisk(k *cluster, m *member) (err error) {
	if b.diskProgram == "" || k.system == emptySystem {
		return nil
	}
	m.disk, err = faultdisk.Start(b.diskProgram, filepath.Join(k.dir, m.name+".backing"), filepath.Join(k.dir, m.name+".disk"))
	if err != nil {
		return fmt.Errorf("disk of %s %s: %w", k.system, m.name, err)
	}
	m.data = filepath.Join(m.disk.Path, "data")
	_, err = m.disk.Do("delay", "sync", b.fsyncDelay)
	return err
}

// freePorts reserves n loopback addresses.
func freePorts(n int) ([]string, error) {
	addresses, err := testkit.FindPorts(n)
	for i, port := range addresses {
		addresses[i] = "127.0.0.1:" + port
	}
	return addresses, err
}

// start starts a member, for the first time or again.
func (k *cluster) start(m *member) error {
	args := k.arguments(m)
	switch k.system {
	case emptySystem:
		args = append([]string{"empty-server", "-listen", m.client}, k.certs.emptyServerFlags()...)
	case bareSystem:
		args = k.bareArguments(m)
	}

	argv, err := k.withinMemory(m, args)
	if err != nil {
		return err
	}
	proc, err := startProcess(k.system+" "+m.name, filepath.Join(k.dir, m.name+".log"), argv[0], argv[1:], k.fail)
	if err != nil {
		return err
	}
	m.proc = proc
	return nil
}

// withinMemory returns the command line that runs the cluster's binary on a member's host. With -memory, that
// is in the member's cgroup.
func (k *cluster) withinMemory(m *member, args []string) (argv []string, err error) {
	argv = append([]string{k.binary}, args...)
	if k.memory == 0 {
		return argv, nil
	}

	if m.cgroup == nil {
		if m.cgroup, err = testproc.NewCgroup(k.dir, k.memory); err != nil {
			return nil, fmt.Errorf("-memory: %w", err)
		}
		k.cgroups = append(k.cgroups, m.cgroup)
	}
	return m.cgroup.Wrap(argv), nil
}

// arguments returns the command line of a member of etcd or conclave. Both get the same flags,
// and none for tuning.
func (k *cluster) arguments(m *member) []string {
	scheme := k.certs.scheme()
	if k.secret != "" {
		scheme = "https://"
	}
	urls := testproc.URLs{ClientURL: scheme + m.client, PeerURL: scheme + m.peer, ListenPeerURL: scheme + cmp.Or(m.listen, m.peer)}
	args := append(urls.Flags(m.name, m.data), "--initial-cluster-state", m.state)
	args = append(args, k.find...)
	if k.find == nil {
		initial := testproc.InitialCluster(k.members, func(m *member) (string, string) { return m.name, scheme + m.peer })
		args = append(args, "--initial-cluster", initial, "--initial-cluster-token", "bench-"+k.system)
	}
	if k.secret != "" {
		args = append(args, "--cluster-secret-file", k.secret)
	} else {
		args = append(args, k.certs.memberFlags()...)
	}

	if m.http != "" {
		args = append(args, "--listen-client-http-urls", scheme+m.http)
	}

	for _, flag := range k.flags {
		args = append(args, strings.NewReplacer("{data}", m.data, "{cluster}", k.dir).Replace(flag))
	}
	return args
}

// awaitWrite waits until the member accepts a put.
func (k *cluster) awaitWrite(ctx context.Context, m *member) error {
	return await(ctx, fmt.Sprintf("%s %s to answer a put", k.system, m.name), func(ctx context.Context) error {
		_, err := pb.NewKVClient(m.conn).Put(ctx, &pb.PutRequest{Key: []byte("bench/ready"), Value: []byte(m.name)})
		return err
	})
}

// await repeats try until it succeeds, for at most readyTimeout.
func await(ctx context.Context, what string, try func(context.Context) error) error {
	return awaitWithin(ctx, readyTimeout, what, try)
}

// awaitWithin is await with another limit.
func awaitWithin(ctx context.Context, limit time.Duration, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	last := errors.New("not tried")
	for {
		once, done := context.WithTimeout(ctx, 2*time.Second)
		err := try(once)
		done()
		if err == nil {
			return nil
		}

		if ctx.Err() == nil {
			last = err // later errors only say that the time is over
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w (last answer: %w)", what, context.Cause(ctx), last)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// leader returns the leader, or m1 in a system without elections.
func (k *cluster) leader(ctx context.Context) (*member, error) {
	if k.system == emptySystem || k.system == bareSystem {
		return k.members[0], nil
	}
	var leader *member
	err := await(ctx, k.system+" to have a leader", func(ctx context.Context) error {
		for _, m := range k.members {
			status, err := m.status(ctx)
			if err == nil && status.Leader != 0 && status.Leader == status.Header.MemberId {
				leader = m
				return nil
			}
		}
		return errors.New("no member says that it leads")
	})
	return leader, err
}

func (m *member) status(ctx context.Context) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(m.conn).Status(ctx, &pb.StatusRequest{})
}

func (k *cluster) endpoints() []string {
	var all []string
	for _, m := range k.members {
		all = append(all, m.client)
	}
	return all
}

func (k *cluster) pids() []int {
	var all []int
	for _, m := range k.members {
		all = append(all, m.proc.Pid())
	}
	return all
}

// connectLeader returns n clients of the leader. The caller must close them.
func (k *cluster) connectLeader(ctx context.Context, n int) ([]*clientv3.Client, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}
	return (&load{certs: k.certs}).connect(ctx, []string{leader.client}, n)
}

// usedDuring returns the CPU time and the disk writes of all members during a function.
func (k *cluster) usedDuring(while func() error) (cost, error) {
	before, err := usedBy(k.pids())
	if err != nil {
		return cost{}, err
	}
	if err := while(); err != nil {
		return cost{}, err
	}
	after, err := usedBy(k.pids())
	return cost{cpu: after.cpu - before.cpu, written: after.written - before.written}, err
}

// stop stops all members, waits for them, and unmounts their disks.
func (k *cluster) stop() {
	for _, m := range k.members {
		m.conn.Close()
		if m.proc != nil {
			if k.killAtStop {
				m.proc.kill()
			}
			m.proc.stop()
		}
		if m.disk != nil {
			if err := m.disk.Close(); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
			m.disk = nil
		}
	}

	for _, p := range k.helpers {
		p.stop()
	}
	for _, c := range k.cgroups {
		if err := c.Remove(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	k.cgroups = nil
	k.stopped = true
}

// fsyncMillis measures the disk under dir. It returns the median time of a 4 KiB write with
// fsync, in milliseconds.
func fsyncMillis(dir string) (float64, error) {
	f, err := os.CreateTemp(dir, "fsync-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()

	var took []float64
	block := make([]byte, 4096)
	for i := range 200 {
		copy(block, strconv.Itoa(i))
		began := time.Now()
		if _, err := f.Write(block); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took = append(took, millis(time.Since(began)))
	}

	return median(took), nil
}
