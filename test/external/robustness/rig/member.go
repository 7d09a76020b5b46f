//go:build linux

package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

// member is a host with its addresses and files.
type member struct {
	*testproc.Host
	files string           // the data directory, bypassing the faults of the disk
	disk  *faultdisk.Disk  // nil unless the fault needs one
	conn  *grpc.ClientConn // as root
	down  bool             // the rig has stopped the process
}

// newMember prepares a host. Its flags lack the list of members.
func (c *Cluster) newMember() (*member, error) {
	name := fmt.Sprint("m", len(c.all)+1)
	host, err := testproc.NewHost(name, filepath.Join(c.dir, name), "https")
	if err != nil {
		return nil, err
	}

	m := &member{Host: host, files: host.DataDir}
	m.Program = c.binary
	m.Env = append(m.Env, "GOGC=400")
	m.Log = filepath.Join(cmp.Or(c.o.Dir, c.dir), name+".log")
	c.all = append(c.all, m)

	switch f := c.o.Fault; {
	case f.NeedsRoot:
		m.DataDir, err = m.mount()
	case f.clock:
		err = m.addClock()
	}
	if err != nil {
		return nil, err
	}
	if err := c.addRelay(m); err != nil {
		return nil, err
	}

	m.Args = append(m.Args, "--bcrypt-cost", "4", "--client-cert-auth",
		"--election-timeout", fmt.Sprint(ElectionTimeout.Milliseconds()), "--heartbeat-interval", fmt.Sprint(ElectionTimeout.Milliseconds()/10))
	if c.o.Etcd == "" {
		m.Args = append(m.Args, "--cluster-secret-file", c.secretFile(), "--host-key-file", filepath.Join(m.Home, "host.key"),
			"--snapshot-count", "100000000", // keeps the whole log
			fmt.Sprint("--compress-values=", len(c.all) == 1 || c.random.IntN(2) == 0))
	} else if err := c.issueEtcdCert(m); err != nil {
		return nil, err
	}
	m.Args = slices.Concat(m.Args, c.o.Fault.flags, c.o.Flags)
	m.conn, err = c.connect(m, &c.root)
	return m, err
}

// addRelay puts a relay in front of the member's peer port, if the fault needs one.
func (c *Cluster) addRelay(m *member) (err error) {
	peer := strings.TrimPrefix(m.PeerURL, "https://")
	var relay string
	switch f := c.o.Fault; {
	case f.links:
		relay, err = c.link(m, peer)
	case f.PoorLinks:
		relay, err = c.poorLink(peer)
	default:
		return nil
	}

	m.ListenPeerURL, m.PeerURL = m.PeerURL, "https://"+relay
	return err
}

func initialCluster(members []*member) string {
	return testproc.InitialCluster(members, (*member).Peer)
}

// launch starts the members' processes, and does not wait for them.
func launch(members ...*member) error {
	for _, m := range members {
		if err := m.Start(); err != nil {
			return err
		}
		m.down = false
	}
	return nil
}

// exited returns errExited if the process has exited although the rig has not stopped it.
func (m *member) exited() error {
	if m.down || m.Process == nil || m.Process.Running() {
		return nil
	}
	return fmt.Errorf("%s %w (%s):\n%s", m.Name, errExited, m.Process.Cmd.ProcessState, testproc.Tail(m.Process.Output(), 5))
}

// kill kills the members at the same time.
func kill(members ...*member) {
	var all []*testproc.Process
	for _, m := range members {
		all = append(all, m.Process)
		m.down = true
	}
	testproc.KillAll(all...)
}

// mustKill is kill, and verifies that the signal is what ended each process.
func mustKill(members ...*member) error {
	kill(members...)
	for _, m := range members {
		if status, ok := m.Process.Cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGKILL {
			m.down = false
			return m.exited()
		}
	}
	return nil
}

// stop stops the member with SIGTERM.
func (m *member) stop() error {
	if err := m.exited(); err != nil {
		return err
	}
	m.down = true
	if err := m.Process.Stop(awaitTimeout); err != nil {
		return fmt.Errorf("stop %s: %w", m.Name, err)
	}
	return nil
}

// awaitExit waits until the process exits on its own. It calls meanwhile between the checks.
func (m *member) awaitExit(ctx context.Context, meanwhile func(context.Context)) error {
	m.down = true
	return await(ctx, m.Name+" to exit", func(ctx context.Context) error {
		if !m.Process.Running() {
			return nil
		}
		meanwhile(ctx)
		return errors.New("it still runs")
	})
}

func (m *member) maintenance() pb.MaintenanceClient { return pb.NewMaintenanceClient(m.conn) }

func (m *member) status(ctx context.Context) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return m.maintenance().Status(ctx, &pb.StatusRequest{})
}

var probeKey = []byte("rig")

func (m *member) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := pb.NewKVClient(m.conn).Range(ctx, &pb.RangeRequest{Key: probeKey})
	return err
}

// disarm disarms the NOSPACE alarm of a member ID.
func (m *member) disarm(ctx context.Context, id uint64) error {
	_, err := m.maintenance().Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: id})
	return err
}

// noMember is an ID for which no alarm is raised.
const noMember = 1

// proposeNoop proposes an entry without an effect, and waits only briefly for the result.
func (m *member) proposeNoop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	_ = m.disarm(ctx, noMember) // the caller checks the effect that it needs
}
