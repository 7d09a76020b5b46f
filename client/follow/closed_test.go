package follow_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/follow"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const password = "secret"

// A migration is a source with one key and without TLS, and a new cluster with the built-in CA and its default users.
type migration struct {
	t       *testing.T
	options follow.Options
	stderr  *os.File // of the replicator
	source  *clientv3.Client
	cluster *clientv3.Client // with root's certificate, which the replicator uses too
}

func newMigration(t *testing.T) *migration {
	testcluster.RealTime(t, "the replicator opens its own sockets")
	from := testcluster.Start(t, 1, testcluster.Options{})
	to := testcluster.Start(t, 1, testcluster.Options{Secure: true, Closed: true})
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	testkit.Must(t, err)
	t.Cleanup(func() { stderr.Close() })

	m := &migration{t: t, stderr: stderr, options: follow.Options{
		Source:  client.Options{Endpoints: from.Endpoints(), DialTimeout: time.Minute, CommandTimeout: time.Minute},
		Cluster: client.Options{Endpoints: to.Endpoints(), DialTimeout: time.Minute, CommandTimeout: time.Minute, LocalTLS: to.ClientTLS("root")},
		Stdout:  io.Discard,
		Stderr:  io.MultiWriter(t.Output(), stderr),
	}}
	m.source = m.connect(m.options.Source)
	m.cluster = m.connect(m.options.Cluster)
	m.must(m.source.Put(t.Context(), "copied", "value"))
	return m
}

func (m *migration) connect(o client.Options) *clientv3.Client {
	m.t.Helper()
	cl, err := o.Connect()
	testkit.Must(m.t, err)
	m.t.Cleanup(func() { cl.Close() })
	return cl
}

// must fails the test if a call that also returns a response has failed.
func (m *migration) must(_ any, err error) {
	m.t.Helper()
	testkit.Must(m.t, err)
}

// enableAuthentication gives the source administrators with passwords. The replicator logs in as the first.
func (m *migration) enableAuthentication(admins ...string) {
	m.t.Helper()
	ctx := m.t.Context()
	m.must(m.source.RoleAdd(ctx, "root"))
	for _, name := range admins {
		m.must(m.source.UserAdd(ctx, name, password))
		m.must(m.source.UserGrantRole(ctx, name, "root"))
	}
	m.must(m.source.AuthEnable(ctx))

	m.options.Source.Auth = &clientv3.AuthConfig{Username: admins[0], Password: password}
	m.source = m.connect(m.options.Source)
}

// follow runs a replicator until the end of the test.
func (m *migration) follow() {
	done := make(chan error, 1)
	go func() { done <- follow.Run(m.t.Context(), m.options) }()
	m.t.Cleanup(func() {
		if err := <-done; err != nil && !errors.Is(err, source.ErrStopped) {
			m.t.Errorf("the replicator failed: %v", err)
		}
	})
}

// awaitUsers waits until the new cluster serves the source's key, and has exactly these users.
func (m *migration) awaitUsers(want ...string) {
	m.t.Helper()
	testkit.Until(m.t, "the source's users", func() bool {
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Second)
		defer cancel()

		list, err := m.cluster.UserList(ctx)
		if err != nil || !slices.Equal(list.Users, want) {
			return false
		}
		copied, err := m.cluster.Get(ctx, "copied")
		return err == nil && copied.Count == 1
	})
}

// warnings returns how often the replicator has said that it disabled authentication.
func (m *migration) warnings() int {
	m.t.Helper()
	text, err := os.ReadFile(m.stderr.Name())
	testkit.Must(m.t, err)
	return strings.Count(string(text), "authentication is now disabled")
}

// cutOver ends the migration. The new cluster must then have authentication enabled, and accept root's certificate.
func (m *migration) cutOver() {
	m.t.Helper()
	ctx := m.t.Context()
	testkit.Must(m.t, follow.CutOver(ctx, m.options, true))

	status, err := m.cluster.AuthStatus(ctx)
	testkit.Must(m.t, err)
	if !status.Enabled {
		m.t.Error("authentication is disabled")
	}
	m.must(m.connect(m.options.Cluster).Put(ctx, "key", "value"))
}

// The new cluster rejects the source's login at first: it has no such user, or one without a password.
func TestRun_closedClusterFollowsClosedSource(t *testing.T) {
	t.Parallel()
	for _, admins := range [][]string{{"root"}, {"migrator", "root"}} {
		t.Run(admins[0], func(t *testing.T) {
			t.Parallel()
			m := newMigration(t)
			m.enableAuthentication(admins...)

			m.follow()
			m.awaitUsers(admins...)
			m.must(m.cluster.AuthEnable(t.Context())) // it changes nothing, so it is not refused
			m.cutOver()
			if n := m.warnings(); n != 0 {
				t.Errorf("%d warnings about authentication, want none", n)
			}

			withPassword := m.options.Cluster
			withPassword.Auth = m.options.Source.Auth
			m.must(m.connect(withPassword).UserList(t.Context()))
		})
	}
}

// Root's certificate stays valid while the source has no such user, and identifies a root who is added later.
func TestRun_closedClusterFollowsOpenSource(t *testing.T) {
	t.Parallel()
	m := newMigration(t)
	ctx := t.Context()

	m.follow()
	m.awaitUsers()
	status, err := m.cluster.AuthStatus(ctx)
	testkit.Must(t, err)
	if status.Enabled {
		t.Error("authentication is enabled, although the source has it disabled")
	}

	// The second change takes the source to the auth revision with which the new cluster began.
	m.must(m.source.UserAdd(ctx, "root", password))
	m.awaitUsers("root")
	m.must(m.source.UserDelete(ctx, "root"))
	m.awaitUsers()
	if n := m.warnings(); n != 1 {
		t.Errorf("%d warnings about authentication, want 1", n)
	}

	testkit.Must(t, follow.CutOver(ctx, m.options, true))
	m.must(m.cluster.UserAdd(ctx, "root", password))
	m.must(m.cluster.UserGrantRole(ctx, "root", "root"))
	m.must(m.cluster.AuthEnable(ctx))
	m.must(m.connect(m.options.Cluster).Put(ctx, "key", "value"))
}
