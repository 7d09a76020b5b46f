package restores_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/test/testproc"
)

func TestMain(m *testing.M) { testkit.RunParallel(m) }

var must = testkit.Must

// site is a set of hosts with continuous backup to a shared directory.
type site struct {
	*testcluster.Cluster
	t     *testing.T
	store string
	flags func(*daemon.Config) // for the following starts
	log   testkit.Buffer
}

func startSite(t *testing.T, secure bool) *site { return startSiteOf(t, 3, secure) }

func startSiteOf(t *testing.T, size int, secure bool) *site {
	s := &site{t: t, store: "file://" + t.TempDir() + "?shared=true", flags: func(*daemon.Config) {}}
	s.Cluster = testcluster.Start(t, size, testcluster.Options{Secure: secure, Log: &s.log, Configure: func(_ int, cfg *daemon.Config) {
		cfg.BackupTo = s.store
		cfg.BackupContinuous = true
		cfg.BackupMaxLoss = time.Second
		s.flags(cfg)
	}})
	return s
}

func (s *site) client(m *testcluster.Member, user string) *clientv3.Client {
	cfg := clientv3.Config{Endpoints: []string{m.ClientURL}, DialOptions: []grpc.DialOption{testproc.ReconnectQuickly}}
	if user != "" {
		cfg.TLS = s.ClientTLS(user)
	}
	c, err := testcluster.NewClient(s.t, cfg)
	must(s.t, err)
	return c
}

func (s *site) put(c *clientv3.Client, key string) (revision int64) {
	s.t.Helper()
	testkit.UntilNoError(s.t, time.Minute, "a write", func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		resp, err := c.Put(ctx, key, "v")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision
}

// awaitBackup waits until a revision can be restored, and returns the incarnation.
func (s *site) awaitBackup(revision int64) (incarnation string) {
	s.t.Helper()
	cfg := s.Members[0].Config()
	cfg.RestoreFrom = s.store
	from, err := config.RestoreSource(cfg)
	must(s.t, err)
	testkit.Until(s.t, "the backup", func() bool {
		plan, err := restore.Choose(s.t.Context(), restore.Request{Stores: []branch.Store{from}})
		incarnation = plan.Choice.Selector
		return err == nil && plan.Window.Last.Index > 0 && plan.Window.Last.Revision >= revision
	})
	return incarnation
}

func (s *site) destroy(members ...*testcluster.Member) {
	for _, m := range members {
		m.Stop()
		must(s.t, os.RemoveAll(m.Dir))
	}
}

func start(members ...*testcluster.Member) {
	for _, m := range members {
		m.Launch()
	}
	for _, m := range members {
		m.AwaitReady()
	}
}

func (s *site) awaitLog(text string) {
	s.t.Helper()
	testkit.Until(s.t, text, func() bool { return strings.Contains(s.log.String(), text) })
}

func (s *site) wantKeys(c *clientv3.Client, want string, previousRevision int64) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	resp, err := c.Get(ctx, "", clientv3.WithPrefix())
	must(s.t, err)

	keys := ""
	for _, kv := range resp.Kvs {
		keys += string(kv.Key)
	}
	if keys != want || resp.Header.Revision < previousRevision+restore.Margin {
		s.t.Fatalf("keys %q at revision %d; want %q, far above revision %d", keys, resp.Header.Revision, want, previousRevision)
	}
}

func (s *site) wantRefusal(text string, members ...*testcluster.Member) {
	s.t.Helper()
	for _, m := range members {
		m.Launch()
	}
	for _, m := range members {
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), text) || datadir.IsDataDir(m.Dir) {
			s.t.Fatalf("%s exited with %v; want %q and no data", m.Name, err, text)
		}
	}
}

// A point-in-time restore waits for all hosts, and keeps the CAs and a later revocation. Leaving the
// flags set rolls back neither the running cluster nor the restore after the next disaster.
func TestRestoreFrom_allHosts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSite(t, true)
		m := s.Members
		root := s.client(m[0], "root")
		s.awaitBackup(s.put(root, "a"))
		pki := conclavepb.NewPKIClient(root.ActiveConnection())
		alice := s.client(m[0], "alice")

		target := time.Now().Truncate(time.Second).Add(time.Second)
		testkit.Until(t, "a later second", func() bool { return time.Now().Unix() > target.Unix() })
		s.put(alice, "b")
		_, err := pki.Revoke(t.Context(), &conclavepb.RevokeRequest{User: "alice"})
		must(t, err)
		seen := s.put(root, "c")
		s.awaitBackup(seen)

		s.destroy(m...)
		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreTo = target.Format(time.RFC3339)
		}
		facts, _, err := daemon.PreviewRestore(t.Context(), m[0].Config())
		if text := strings.Join(facts, "\n"); err != nil || !strings.Contains(text, "Lost: 2 revisions") || !strings.Contains(text, "CAs are kept") {
			t.Errorf("dry run: %s, %v", text, err)
		}

		m[0].Launch()
		m[1].Launch()
		s.awaitLog("not restoring, because hosts that may still have newer data do not respond")
		start(m[2])
		s.wantKeys(root, "a", seen)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := alice.Get(ctx, "a"); err == nil {
			t.Error("the revoked certificate works again")
		}
		if !testkit.Long() {
			return // each further disaster takes seconds
		}

		seen = s.put(root, "d")
		s.awaitBackup(seen)

		s.destroy(m[1], m[2])
		s.wantRefusal("member readmit", m[1], m[2])
		s.destroy(m[0])
		s.wantRefusal("left over", m...)
		s.flags = func(c *daemon.Config) { c.RestoreFrom = s.store }
		start(m...)
		s.wantKeys(root, "ad", seen)
	})
}

// A majority restores a named incarnation, and the late host joins. Leaving the flag set causes no rollback.
func TestRestoreFrom_majority(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSite(t, false)
		m := s.Members
		seen := s.put(s.client(m[0], ""), "a")
		incarnation := s.awaitBackup(seen)

		s.destroy(m...)
		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreIncarnation = incarnation
			c.RestoreMajority = true
		}
		start(m[0], m[1])
		next := s.put(s.client(m[0], ""), "b")
		s.awaitBackup(next) // the cluster has all features without the missing host
		start(m[2])
		s.wantKeys(s.client(m[2], ""), "ab", seen)
		if !testkit.Long() {
			return // each further disaster takes seconds
		}

		s.destroy(m...)
		s.wantRefusal("out of date", m[0], m[2])
		s.flags = func(c *daemon.Config) { c.RestoreFrom = s.store }
		start(m...)
		s.wantKeys(s.client(m[1], ""), "ab", next)
	})
}

// A host that has restored, but starts only after the others have formed the cluster, is admitted.
func TestRestoreFrom_lateStart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSite(t, false)
		m := s.Members
		seen := s.put(s.client(m[0], ""), "a")
		incarnation := s.awaitBackup(seen)
		s.destroy(m...)

		absent := filepath.Join(t.TempDir(), "absent")
		from := s.store
		s.store = "file://" + absent + "?shared=true"
		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = from
			c.RestoreIncarnation = incarnation
			c.RestoreMajority = true
		}

		m[1].Launch()
		m[2].Launch()
		testkit.Until(t, "both to have restored", func() bool { return datadir.IsDataDir(m[1].Dir) && datadir.IsDataDir(m[2].Dir) })

		m[2].Stop()
		m[0].Launch()
		testkit.Until(t, "the third to have restored", func() bool { return datadir.IsDataDir(m[0].Dir) })

		must(t, os.Mkdir(absent, 0o700))
		m[0].AwaitReady()
		s.awaitBackup(s.put(s.client(m[0], ""), "b"))

		start(m[2])
		s.wantKeys(s.client(m[2], ""), "ab", seen)
	})
}

// A secret that the cluster has withdrawn must not be trusted again.
func TestRestoreFrom_withdrawnSecret(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSite(t, true)
		m := s.Members
		root := s.client(m[0], "root")
		s.awaitBackup(s.put(root, "a"))

		_, err := conclavepb.NewPKIClient(root.ActiveConnection()).ForgetSecret(t.Context(), &conclavepb.ForgetSecretRequest{})
		must(t, err)
		s.awaitBackup(s.put(root, "b"))

		s.destroy(m...)
		for cas, want := range map[string]string{"": "cluster-secret new", "new": "may have been withdrawn"} {
			s.flags = func(c *daemon.Config) {
				c.RestoreFrom = s.store
				c.RestoreCAs = cas
			}
			if _, _, err := daemon.PreviewRestore(t.Context(), m[0].Config()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("--restore-cas %q: %v", cas, err)
			}
		}
	})
}

// Without continuous backup, or with another secret, the operator must decide about the CAs.
func TestRestoreFrom_CAsNeedAChoice(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		store := t.TempDir()
		from := ""
		cas := ""
		configure := func(_ int, c *daemon.Config) {
			c.BackupTo = store
			c.RestoreFrom = from
			c.RestoreCAs = cas
		}

		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: configure})
		s := &site{Cluster: c, t: t}
		testkit.Until(t, "a backup", func() bool { found, _ := filepath.Glob(store + "/*.db"); return len(found) > 0 })
		s.destroy(c.Members...)

		from = store
		s.wantRefusal("--restore-cas keep", c.Members...)

		cas = "keep"
		other := testcluster.New(t, 1, testcluster.Options{Secure: true, Configure: configure})
		s.wantRefusal("cannot keep the built-in CAs", other.Members...)
		s.wantRefusal("If you have a recovery key", other.Members...)
		s.wantRefusal("whatever time you restore", other.Members...)
		s.wantRefusal("Only if you have none of these, or if that secret has leaked", other.Members...)

		cas = "new"
		start(other.Members...)
	})
}
