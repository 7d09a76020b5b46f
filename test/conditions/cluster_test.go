//go:build linux

package conditions

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/vault"
	"github.com/conclave-kv/conclave/test/slowhost"
	"github.com/conclave-kv/conclave/test/testproc"
)

const clusterSize = 3

// A system is conclave or etcd.
type system struct {
	program string
	tls     bool // with the built-in CA
}

type cluster struct {
	t           *testing.T
	dir         string
	network     *slowhost.Network
	members     []*member // the first one leads at the start of the row
	credentials *clientv3.SecureConfig
}

type member struct {
	*testproc.Host
	machine *slowhost.Host
	client  *clientv3.Client // of this member only
}

// startCluster returns a cluster that serves, on perfect links and disks.
func startCluster(t *testing.T, s system) *cluster {
	network, err := slowhost.New(clusterSize, *seedFlag)
	testkit.Must(t, err)
	t.Cleanup(network.Close)

	c := &cluster{t: t, dir: t.TempDir(), network: network}
	for _, machine := range network.Hosts {
		c.addMember(s, machine)
	}

	if s.tls {
		secret, err := vault.NewSecret(time.Now())
		testkit.Must(t, err)
		testkit.Must(t, secret.Write(c.secretFile()))
	}
	for _, m := range c.members {
		m.Args = append(m.Args, "--initial-cluster", testproc.InitialCluster(c.members, (*member).Peer))
		c.start(m)
	}

	if s.tls {
		c.issueCredentials()
	}
	for _, m := range c.members {
		m.client = c.newClient(m)
	}
	c.awaitServing()

	time.Sleep(settleTime)
	testkit.UntilNoError(t, time.Minute, "a leader", c.putLeaderFirst)
	return c
}

func (c *cluster) secretFile() string { return filepath.Join(c.dir, "cluster.secret") }

func (c *cluster) addMember(s system, machine *slowhost.Host) {
	name := fmt.Sprint("m", len(c.members)+1)
	host := &testproc.Host{Name: name, Home: filepath.Join(c.dir, name), Program: s.program, Env: testproc.Environ()}
	host.DataDir = filepath.Join(host.Home, "data")
	testkit.Must(c.t, os.Mkdir(host.Home, 0o700))

	logs := c.dir
	if *logsFlag != "" {
		logs = filepath.Join(*logsFlag, c.t.Name())
	}
	host.Log = filepath.Join(logs, name+".log")
	testkit.Must(c.t, os.MkdirAll(logs, 0o700))
	testkit.Must(c.t, os.WriteFile(host.Log, nil, 0o600))

	scheme := "http"
	if s.tls {
		scheme = "https"
		host.Args = []string{
			"--cluster-secret-file", c.secretFile(),
			"--host-key-file", filepath.Join(host.Home, "host.key"),
			"--client-cert-auth",
		}
	}
	host.ClientURL = fmt.Sprintf("%s://%s:2379", scheme, machine.Addr)
	host.PeerURL = fmt.Sprintf("%s://%s:2380", scheme, machine.Addr)

	c.members = append(c.members, &member{Host: host, machine: machine})
	c.t.Cleanup(func() {
		host.Process.Kill()
		if c.t.Failed() {
			c.t.Logf("the last output of %s:\n%s", name, testproc.Tail(host.Process.Output(), 20))
		}
	})
}

func (c *cluster) issueCredentials() {
	m := c.members[0]
	testproc.Retry(c.t, c.dir, "", m.Program, "cert", "issue", "--profile", "client", "--cn", "root",
		"--cluster-secret-file", c.secretFile(), "--data-dir", m.DataDir, "--out", c.dir)

	c.credentials = &clientv3.SecureConfig{
		Cacert: filepath.Join(c.dir, "ca.pem"),
		Cert:   filepath.Join(c.dir, "root.pem"),
		Key:    filepath.Join(c.dir, "root-key.pem"),
	}
}

// newClient returns a client with perfect links to the members.
func (c *cluster) newClient(members ...*member) *clientv3.Client {
	spec := clientv3.ConfigSpec{Secure: c.credentials}
	for _, m := range members {
		spec.Endpoints = append(spec.Endpoints, m.ClientURL)
	}

	config, err := clientv3.NewClientConfig(&spec, zap.NewNop())
	testkit.Must(c.t, err)
	return testproc.NewClient(c.t, *config, grpc.WithContextDialer(c.network.Dial))
}

func (c *cluster) start(m *member) {
	testkit.Must(c.t, m.machine.Do(m.Start))
}

// selected returns the members of a target.
func (c *cluster) selected(who target) []*member {
	switch who {
	case leader:
		return c.members[:1]
	case follower:
		return c.members[clusterSize-1:]
	case followers:
		return c.members[1:]
	case all:
		return c.members
	}
	return nil
}

// awaitServing waits until each member responds to a linearizable read.
func (c *cluster) awaitServing() {
	for _, m := range c.members {
		testkit.UntilNoError(c.t, time.Minute, m.Name+" to serve", func() error {
			return get(c.t.Context(), m.client)
		})
	}
}

func (c *cluster) status(m *member) (status *pb.StatusResponse) {
	testkit.UntilNoError(c.t, time.Minute, "the status of "+m.Name, func() (err error) {
		ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
		defer cancel()
		status, err = pb.NewMaintenanceClient(m.client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return status
}

func (c *cluster) putLeaderFirst() error {
	for i, m := range c.members {
		status := c.status(m)
		if status.GetLeader() == status.GetHeader().GetMemberId() {
			c.members[0], c.members[i] = m, c.members[0]
			return nil
		}
	}
	return errors.New("no member leads")
}

// term returns the highest Raft term.
func (c *cluster) term() (term int) {
	for _, m := range c.members {
		term = max(term, int(c.status(m).GetRaftTerm()))
	}
	return term
}
