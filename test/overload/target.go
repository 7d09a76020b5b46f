package overload

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	rootUser    = "root"
	loadUser    = "app"
	limitedUser = "importer" // like loadUser, but with a rate limit
	witnessUser = "witness"

	loadPrefix = "app/"

	// requestTimeout is the default of etcdctl's --command-timeout.
	requestTimeout = 5 * time.Second
	// recoveryTimeout is how long a cluster without load may take to serve a request.
	recoveryTimeout = time.Minute
)

// Target is a running, empty cluster that requires client certificates. Run enables authentication in it.
type Target struct {
	Members []testproc.URLs // the client and metrics URLs are used
	Etcd    bool

	// TLS returns the settings of a client with a certificate for the user. For etcd, whose JSON gateway
	// rejects certificates with a name, the user may be empty.
	TLS func(user string) *tls.Config
	// Command runs a conclave command as root, and fails the test on an error. It is not used for etcd.
	Command func(args ...string)
	// Try runs such a command once, and returns its output.
	Try func(args ...string) (string, error)
}

// cluster is a Target that has the suite's users.
type cluster struct {
	Target
	t        testing.TB
	users    map[string]*tls.Config
	password string             // of every user
	admins   []*clientv3.Client // one for each member
	dataMB   int
	bursts   burstWrites
}

func newCluster(t testing.TB, target Target, dataMB int) *cluster {
	c := &cluster{Target: target, t: t, users: map[string]*tls.Config{}, password: rand.Text(), dataMB: dataMB}
	for _, user := range []string{rootUser, loadUser, limitedUser, witnessUser} {
		c.users[user] = target.TLS(user)
	}
	if c.Etcd {
		c.users[""] = target.TLS("")
	}
	for member := range c.Members {
		c.admins = append(c.admins, c.connect(rootUser, member))
	}
	c.enableAuth()
	return c
}

func (c *cluster) must(_ any, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// connect returns etcd's client, once the member has responded to it.
func (c *cluster) connect(user string, member int) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{c.Members[member].ClientURL}, TLS: c.users[user]}
	client := testproc.NewClient(c.t, config, grpc.WithNoProxy())
	c.must(nil, c.retry(func(ctx context.Context) error {
		_, err := client.Get(ctx, testproc.KeyPrefix)
		return err
	}))
	return client
}

func (c *cluster) enableAuth() {
	ctx, cancel := context.WithTimeout(c.t.Context(), recoveryTimeout)
	defer cancel()
	admin := c.admins[0]

	prefixes := map[string]string{
		rootUser: "/", loadUser: loadPrefix, limitedUser: loadPrefix, witnessUser: testproc.KeyPrefix,
	}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	for user, prefix := range prefixes {
		c.must(admin.UserAdd(ctx, user, c.password))
		c.must(admin.RoleAdd(ctx, user))
		c.must(admin.RoleGrantPermission(ctx, user, prefix, clientv3.GetPrefixRangeEnd(prefix), readWrite))
		c.must(admin.UserGrantRole(ctx, user, user))
	}

	c.must(admin.AuthEnable(ctx))
	if !c.Etcd {
		c.Command("role", "grant-right", loadUser, "renew")
		c.Command("limits", "set", "--user", limitedUser, "--bytes", "1MiB")
	}
}

// retry repeats a request until it succeeds, for at most recoveryTimeout.
func (c *cluster) retry(request func(context.Context) error) error {
	return testproc.Poll(recoveryTimeout, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), recoveryTimeout/3)
		defer cancel()
		return request(ctx)
	})
}

// leader returns the index of the leader, or 0 if there is none.
func (c *cluster) leader() int {
	return max(0, slices.IndexFunc(c.admins, func(admin *clientv3.Client) bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		status, err := statusOf(ctx, admin)
		return err == nil && status.GetLeader() == status.GetHeader().GetMemberId()
	}))
}
