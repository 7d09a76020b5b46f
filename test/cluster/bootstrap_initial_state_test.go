package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// firstStateChanges is the number of user and role changes in the file of writeFirstState. Enabling authentication does
// not count.
const firstStateChanges = 7

// writeFirstState writes a --first-state whose users have their names as passwords.
func writeFirstState(t *testing.T, extraYAML string) (path string) {
	t.Helper()
	hash := func(password string) string {
		h, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		return string(h)
	}

	path = filepath.Join(t.TempDir(), "first.yaml")
	text := `version: 1
authentication: on
limits: [{role: app, reads: 1000}]
users:
- {name: root, password-hash: ` + hash("root") + `, roles: [root]}
- {name: alice, password-hash: ` + hash("alice") + `, roles: [app]}
roles:
- name: app
  permissions: [{access: readwrite, prefix: a/}]
` + extraYAML
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// firstMatchWriter is a log writer that reports which member first logged a text.
type firstMatchWriter struct {
	text  string
	first chan string // capacity 1
}

func (l *firstMatchWriter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(l.text)) {
		var line struct {
			Of string `json:"log-of"`
		}
		if json.Unmarshal(p, &line) == nil {
			select {
			case l.first <- line.Of:
			default:
			}
		}
	}
	return len(p), nil
}

// checkFirstState checks that the cluster matches the file, and that the file was applied exactly once.
func checkFirstState(t *testing.T, m *testcluster.Member) {
	t.Helper()
	root := userClient(t, "root", m.ClientURL)
	status, err := root.AuthStatus(testContext(t))
	if err != nil || !status.Enabled || status.AuthRevision != 1+firstStateChanges {
		t.Fatalf("%s: authentication is %v, want on and revision %d; error %v", m.Name, status, 1+firstStateChanges, err)
	}
	users, err := root.UserList(testContext(t))
	if err != nil || !slices.Equal(users.Users, []string{"alice", "root"}) {
		t.Errorf("%s: users are %v, error %v", m.Name, users, err)
	}
	limits, err := conclavepb.NewSharesClient(root.ActiveConnection()).ListLimits(testContext(t), &conclavepb.ListLimitsRequest{})
	if err != nil || len(limits.GetLimits()) != 1 || limits.GetLimits()[0].GetLimit().GetReads() != 1000 {
		t.Errorf("%s: limits are %v, error %v", m.Name, limits, err)
	}
	if _, err := userClient(t, "alice", m.ClientURL).Put(testContext(t), "a/1", m.Name); err != nil {
		t.Errorf("%s: alice may not write: %v", m.Name, err)
	}
}

// No member serves clients before the users exist, even if the leader dies before or right
// after they are committed.
func TestFirstState_leaderStops(t *testing.T) {
	for _, when := range []string{"entering leader state", "applied the initial users"} {
		t.Run(when, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				file := writeFirstState(t, "")
				log := &firstMatchWriter{text: when, first: make(chan string, 1)}
				c := testcluster.New(t, 3, testcluster.Options{Log: log, Configure: func(_ int, cfg *daemon.Config) { cfg.FirstState = file }})

				ctx, cancel := context.WithCancel(testContext(t))
				var intruders sync.WaitGroup
				for _, m := range c.Members {
					cl := client(t, m.ClientURL)
					intruders.Go(func() { writeAnonymously(ctx, t, cl) })
					m.Launch()
				}

				var leader *testcluster.Member
				select {
				case name := <-log.first:
					leader = c.Members[slices.IndexFunc(c.Members, func(m *testcluster.Member) bool { return m.Name == name })]
				case <-ctx.Done():
					t.Fatalf("no member logged %q", when)
				}

				leader.Stop()
				for _, m := range c.Members {
					if m != leader {
						m.AwaitReady()
						checkFirstState(t, m)
					}
				}

				launchAll(leader)
				checkFirstState(t, leader)
				cancel()
				intruders.Wait()
			})
		})
	}
}

// writeAnonymously tries to write without authenticating.
func writeAnonymously(ctx context.Context, t *testing.T, cl *clientv3.Client) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		if _, err := cl.Put(attempt, "intruder", "was here"); err == nil {
			t.Error("a client without a user could write")
			cancel()
			return
		}
		cancel()
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func TestFirstState_differs(t *testing.T) {
	file := writeFirstState(t, "")
	other := writeFirstState(t, "# another\n")
	for _, tt := range []struct{ name, second, want string }{
		{"another file", other, "initial members were started with different --first-state files"},
		{"no file", "", " without one"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				files := []string{file, tt.second}
				c := testcluster.New(t, 2, testcluster.Options{Configure: func(i int, cfg *daemon.Config) { cfg.FirstState = files[i] }})
				for _, m := range c.Members {
					m.Launch()
				}

				_, err := testcluster.AwaitFirstExit(c.Members[0], c.Members[1])
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("a member exited with %v, want %q", err, tt.want)
				}

				for _, m := range c.Members {
					_ = m.Shutdown() // the other one may have exited for the same reason
					if _, err := os.Stat(filepath.Join(m.Dir, "member")); !os.IsNotExist(err) {
						t.Errorf("%s wrote something: %v", m.Name, err)
					}
				}
			})
		})
	}
}

// After the first start, the file is ignored: later changes survive a restart, even if the file differs or is
// missing.
func TestFirstState_laterStarts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := writeFirstState(t, "")
		log := new(testkit.Buffer)
		c := testcluster.New(t, 1, testcluster.Options{Log: log, Configure: func(_ int, cfg *daemon.Config) { cfg.FirstState = file }})
		launchAll(c.Members...)
		m := c.Members[0]
		checkFirstState(t, m)

		if _, err := userClient(t, "root", m.ClientURL).UserDelete(testContext(t), "alice"); err != nil {
			t.Fatal(err)
		}

		m.Stop()
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		launchAll(m)

		users, err := userClient(t, "root", m.ClientURL).UserList(testContext(t))
		if err != nil || !slices.Equal(users.Users, []string{"root"}) {
			t.Errorf("users are %v, error %v", users, err)
		}
		if n := log.Count("ignoring --first-state"); n != 1 {
			t.Errorf("%d lines say that the file is ignored", n)
		}
	})
}

func TestFirstState_refusesBadFiles(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct{ name, text, want string }{
		{"missing", "", "no such file"},
		{"fault", "version: 1\nauthentication: on\nuser: []\n", "line 3: unknown key"},
		{"certificates that nobody reads", "version: 1\nauthentication: on\nusers:\n- {name: root, certificate: true, roles: [root]}\n", "nobody could log in as root"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				file := filepath.Join(dir, tt.name)
				if tt.text != "" {
					if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
						t.Fatal(err)
					}
				}

				c := testcluster.New(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.FirstState = file }})
				c.Members[0].Launch()
				if err := c.Members[0].AwaitExit(); err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), "--first-state") {
					t.Errorf("the start failed with %v, want --first-state and %q", err, tt.want)
				}
				if _, err := os.Stat(c.Members[0].Dir); !os.IsNotExist(err) {
					t.Errorf("something was written: %v", err)
				}
			})
		})
	}
}

func TestApply_runningCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		text, err := os.ReadFile(writeFirstState(t, ""))
		if err != nil {
			t.Fatal(err)
		}

		url := c.Members[0].ClientURL
		apply := func(cl *clientv3.Client, r *conclavepb.AccessApplyRequest) (int, error) {
			resp, err := conclavepb.NewAccessClient(cl.ActiveConnection()).Apply(testContext(t), r)
			return len(resp.GetSteps()), err
		}

		anonymous := client(t, url)
		const steps = firstStateChanges + 2 // a limit, and authentication
		for _, tt := range []struct {
			dry  bool
			want int
		}{{true, steps}, {true, steps}, {false, steps}} {
			if n, err := apply(anonymous, &conclavepb.AccessApplyRequest{File: text, DryRun: tt.dry}); err != nil || n != tt.want {
				t.Fatalf("dry run %t: %d steps, want %d; error %v", tt.dry, n, tt.want, err)
			}
		}
		checkFirstState(t, c.Members[0])

		if n, err := apply(userClient(t, "root", url), &conclavepb.AccessApplyRequest{File: text, Prune: true}); err != nil || n != 0 {
			t.Errorf("a second time: %d steps, error %v", n, err)
		}
		for name, cl := range map[string]*clientv3.Client{"alice": userClient(t, "alice", url), "anybody": anonymous} {
			if _, err := apply(cl, &conclavepb.AccessApplyRequest{File: text, DryRun: true}); err == nil {
				t.Errorf("%s was allowed to apply the file", name)
			}
		}
	})
}
