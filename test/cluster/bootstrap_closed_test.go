package cluster_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

var closed = testcluster.Options{Secure: true, Closed: true}

func wantAuthentication(t *testing.T, c *testcluster.Cluster, want bool) {
	t.Helper()
	if status, err := secureClient(t, c, "root").AuthStatus(testContext(t)); err != nil || status.Enabled != want {
		t.Fatalf("authentication is %v, want %t; error %v", status, want, err)
	}
}

// A certificate that names no user gets no answer, from the moment at which the cluster can sign one. The last founder
// starts while it tries.
func TestClosed_fromTheFirstRequest(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, closed)
		launchAll(c.Members[:2]...)

		ctx, cancel := context.WithCancel(testContext(t))
		var intruders sync.WaitGroup
		for _, m := range c.Members {
			web := clientWith(t, c.ClientTLS("web"), m.ClientURL)
			intruders.Go(func() { writeAnonymously(ctx, t, web) })
		}
		launchAll(c.Members[2])

		for _, m := range c.Members {
			if _, err := clientWith(t, c.ClientTLS("web"), m.ClientURL).Get(ctx, "k"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Errorf("a read at %s: %v", m.Name, err)
			}
		}
		cancel()
		intruders.Wait()

		root := secureClient(t, c, "root")
		users, err := root.UserList(testContext(t))
		if err != nil || !slices.Equal(users.Users, []string{"root"}) {
			t.Errorf("the users are %v, error %v", users, err)
		}
		if roles, err := root.RoleList(testContext(t)); err != nil || len(roles.Roles) > 0 {
			t.Errorf("the roles are %v, error %v", roles, err)
		}
	})
}

// The users are in the entry that gives the cluster its incarnation ID, so no restart can come between the two.
func TestClosed_afterAnInterruptedStart(t *testing.T) {
	for _, when := range []string{"entering leader state", "raised the feature level"} {
		t.Run(when, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				log := &firstMatchWriter{text: when, first: make(chan string, 1)}
				c := testcluster.New(t, 3, testcluster.Options{Secure: true, Closed: true, Log: log})
				for _, m := range c.Members {
					m.Launch()
				}

				<-log.first
				for _, m := range c.Members {
					m.Stop()
				}
				launchAll(c.Members...)
				wantAuthentication(t, c, true)
			})
		})
	}
}

func TestClosed_othersKeepTheirSetting(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, closed)
		root := secureClient(t, c, "root")
		_, err := root.AuthDisable(testContext(t))
		testkit.Must(t, err)
		file := saveSnapshot(t, root)

		c.Members[0].Stop()
		launchAll(c.Members[0])
		wantAuthentication(t, c, false)

		restored := testcluster.New(t, 1, closed)
		restored.SecretFile = c.SecretFile
		restore(t, restored.Members[0], file, 0)
		launchAll(restored.Members[0])
		wantAuthentication(t, restored, false)
	})
}

func TestClosed_needsACertificateThatNamesRoot(t *testing.T) {
	for want, change := range map[string]func(*daemon.Config){
		"--client-cert-user is uri": func(cfg *daemon.Config) { cfg.ClientCertUser = "uri" },
		"--client-cert-user is dns": func(cfg *daemon.Config) { cfg.ClientCertUser = "dns" },
		"no https URL": func(cfg *daemon.Config) {
			cfg.ListenClientURLs = daemon.MustParseURLs("http://" + cfg.ListenClientURLs[0].Host)
			cfg.AdvertiseClientURLs = cfg.ListenClientURLs
		},
	} {
		t.Run(want, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				options := closed
				options.Configure = func(_ int, cfg *daemon.Config) { change(cfg) }
				m := testcluster.New(t, 1, options).Members[0]
				m.Launch()
				if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--first-state") {
					t.Errorf("the start ended with %v", err)
				}

				// The advice works.
				options.Closed = false
				testcluster.Start(t, 1, options)

				// A founder that a running cluster awaits founds nothing.
				options.Closed = true
				options.Configure = func(i int, cfg *daemon.Config) {
					if i == 2 {
						change(cfg)
					}
				}
				c := testcluster.New(t, 3, options)
				launchAll(c.Members[:2]...)
				launchAll(c.Members[2])
			})
		})
	}
}

func TestClosed_rootCanBeSetUpUntilItHasAPassword(t *testing.T) {
	for name, givePassword := range map[string]func(context.Context, *clientv3.Client) error{
		"user add": func(ctx context.Context, root *clientv3.Client) error {
			_, err := root.UserAdd(ctx, "root", "a long password")
			return err
		},
		"user passwd": func(ctx context.Context, root *clientv3.Client) error {
			_, err := root.UserChangePassword(ctx, "root", "a long password")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 1, closed)
				root, web := secureClient(t, c, "root"), secureClient(t, c, "web")
				if err := givePassword(testContext(t), web); err == nil {
					t.Fatal("a caller who is not root has given root a password")
				}

				_, err := root.UserAddWithOptions(testContext(t), "root", "", &clientv3.UserAddOptions{NoPassword: true})
				testkit.Must(t, err)
				testkit.Must(t, givePassword(testContext(t), root))
				if _, err := root.UserAdd(testContext(t), "root", "another password"); !errors.Is(err, rpctypes.ErrUserAlreadyExist) {
					t.Errorf("root was added although it has a password: %v", err)
				}

				c.Members[0].Stop()
				launchAll(c.Members[0])
				putThrough(t, root, "certificate", "still valid")
				if _, err := web.Authenticate(testContext(t), "root", "a long password"); err != nil {
					t.Errorf("the password: %v", err)
				}
			})
		})
	}
}
