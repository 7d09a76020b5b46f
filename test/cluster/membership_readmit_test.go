package cluster_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func readmit(ctx context.Context, cl *clientv3.Client, name string) (*conclavepb.ReadmitResponse, error) {
	return conclavepb.NewMembershipClient(cl.ActiveConnection()).Readmit(ctx, &conclavepb.ReadmitRequest{Name: name})
}

// memberClient returns a client of one member, with the TLS settings that it needs.
func memberClient(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) *clientv3.Client {
	t.Helper()
	if !strings.HasPrefix(m.ClientURL, "https") || c.SecretFile != "" {
		return dialer(t, c)(m.ClientURL)
	}
	return clientWith(t, &tls.Config{InsecureSkipVerify: true}, m.ClientURL)
}

// wantReadmitRefused checks that readmitting the member fails with an error that contains why.
func wantReadmitRefused(t *testing.T, cl *clientv3.Client, name, why string) {
	t.Helper()
	if r, err := readmit(testContext(t), cl, name); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("readmit %q: %v, %v; want %q", name, r, err, why)
	}
}

// A host that lost its disk is refused until it is readmitted. Its original command line then joins the cluster
// under a new ID.
func TestReadmit_lostDisk(t *testing.T) {
	for name, o := range map[string]testcluster.Options{"plaintext": {}, "cluster secret": {Secure: true}, "self-signed": {AutoTLS: true}, "certificates": withCertificates(t)} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, o)
				lost := c.Members[2]
				cl := memberClient(t, c, c.Members[0])
				putThrough(t, cl, "k", "v")
				oldID := idOf(t, cl, lost)

				wantReadmitRefused(t, cl, "m3", "the member runs")
				wantReadmitRefused(t, cl, "m4", "no member has or had that name")
				wantReadmitRefused(t, cl, "", "no member has or had that name")

				destroy(t, lost)
				wantStartRefused(t, lost, "member remove", `was already started as "m3"`, "conclave member readmit m3")
				if entries, _ := os.ReadDir(lost.Dir); len(entries) > 0 && !o.AutoTLS { // auto-TLS leaves its certificates
					t.Errorf("the refused start left %v", entries)
				}

				var r *conclavepb.ReadmitResponse
				retryChange(t, "readmit", func(ctx context.Context) (err error) {
					r, err = readmit(ctx, cl, "m3")
					return err
				})
				launchAll(lost)

				if id := idOf(t, cl, lost); r.Removed != oldID || id != r.Added || id == oldID || lost.Daemon.ID() != id {
					t.Errorf("listed ID %x, old ID %x, running ID %x: %v", id, oldID, lost.Daemon.ID(), r)
				}
				if list, err := cl.MemberList(testContext(t)); err != nil || len(list.Members) != 3 {
					t.Errorf("%v, %v", list, err)
				}
				awaitEqualHistory(t, c)
			})
		})
	}
}

// discoveryMethods set up a way to find peers for a cluster, and return what configures a member for it.
var discoveryMethods = map[string]func(*testing.T, *testcluster.Cluster) func(*daemon.Config){
	"SRV records": func(t *testing.T, c *testcluster.Cluster) func(*daemon.Config) {
		server := publishInDNS(t, c.Members)
		return func(cfg *daemon.Config) {
			cfg.InitialCluster = ""
			cfg.Dial = nil
			cfg.DiscoverySRV = "conclave.test"
			cfg.DiscoverySRVServer = server
		}
	},
	"discovery URL": func(t *testing.T, c *testcluster.Cluster) func(*daemon.Config) {
		token := newToken(t, len(c.Members))
		return func(cfg *daemon.Config) { cfg.InitialCluster, cfg.Discovery = "", token }
	},
	"discovery token": func(t *testing.T, c *testcluster.Cluster) func(*daemon.Config) {
		registry := testcluster.Start(t, 1, testcluster.Options{}).Endpoints()
		putThrough(t, client(t, registry...), "/_etcd/registry/t/_config/size", fmt.Sprint(len(c.Members)))
		return func(cfg *daemon.Config) {
			cfg.InitialCluster = ""
			cfg.DiscoveryCluster.Token = "t"
			cfg.DiscoveryCluster.Endpoints = registry
		}
	},
}

// Readmission works with every discovery method.
func TestReadmit_foundPeers(t *testing.T) {
	testcluster.RealTime(t, "needs DNS and discovery services")
	t.Parallel()

	for name, setUp := range discoveryMethods {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var configure func(*daemon.Config)
			c := testcluster.New(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { configure(cfg) }})
			configure = setUp(t, c)
			launchAll(c.Members...)

			lost := c.Members[2]
			oldID := lost.Daemon.ID()
			destroy(t, lost)
			wantStartRefused(t, lost, "member remove", "conclave member readmit m3")

			cl := client(t, c.Members[0].ClientURL)
			retryChange(t, "readmit", func(ctx context.Context) error { return errorOf(readmit(ctx, cl, "m3")) })
			launchAll(lost)

			list, err := cl.MemberList(testContext(t))
			if err != nil || len(list.Members) != 3 || lost.Daemon.ID() == oldID {
				t.Errorf("old ID %x, new ID %x, members %v, %v", oldID, lost.Daemon.ID(), list, err)
			}
			awaitEqualHistory(t, c)
		})
	}
}

// awaitVoterCount waits for the given number of voters. A new member serves before it can vote.
func awaitVoterCount(t *testing.T, cl *clientv3.Client, want int) {
	t.Helper()
	testkit.Until(t, fmt.Sprint(want, " members to have a vote"), func() bool {
		r, err := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
		if err != nil {
			t.Fatal(err)
		}
		voters := 0
		for _, s := range r.Membership.GetServers() {
			if s.Suffrage == "voter" {
				voters++
			}
		}
		return voters == want && r.AgreedMembership == nil // set only while a change is uncommitted
	})
}

// Each host loses its disk once. The last one knows only outdated IDs of the others.
func TestReadmit_allInTurn(t *testing.T) {
	for name, o := range map[string]testcluster.Options{"plaintext": {}, "cluster secret": {Secure: true}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, o)
				for i, lost := range c.Members {
					cl := memberClient(t, c, c.Members[(i+1)%3])
					destroy(t, lost)
					retryChange(t, "readmit", func(ctx context.Context) error { return errorOf(readmit(ctx, cl, lost.Name)) })
					launchAll(lost)
					awaitVoterCount(t, cl, 3)
				}
				awaitEqualHistory(t, c)
			})
		})
	}
}

// Repeating an interrupted step resumes it. This covers a readmission interrupted between its two changes, and a
// start that reaches no member, or too few to join. The host's initial member list may be long out of date.
func TestReadmit_interrupted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		initialCluster := ""
		c := testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
			if i == 2 && initialCluster != "" {
				cfg.InitialCluster = initialCluster
			}
		}})
		lost := c.Members[2]
		initialCluster = lost.Config().InitialCluster
		launchAll(c.Members...)
		cl := dialer(t, c)(c.Members[0].ClientURL)

		learner := c.Extend()
		retryChange(t, "add "+learner.Name, func(ctx context.Context) error {
			_, err := cl.MemberAddAsLearner(ctx, []string{learner.PeerURL})
			return err
		})

		// Removing the member by hand leaves the state of a readmission that was interrupted halfway.
		oldID := idOf(t, cl, lost)
		destroy(t, lost)
		retryChange(t, "remove", func(ctx context.Context) error { return errorOf(cl.MemberRemove(ctx, oldID)) })

		// readmitReplacing readmits m3, checks which ID was removed (0 for none), and returns the new ID.
		readmitReplacing := func(removed uint64) uint64 {
			t.Helper()
			var r *conclavepb.ReadmitResponse
			var err error
			testkit.Until(t, "the others to notice that m3 is gone", func() bool {
				r, err = readmit(testContext(t), cl, "m3")
				return err == nil || !strings.Contains(err.Error(), "the member runs")
			})
			if err != nil || r.Removed != removed || r.Added == removed {
				t.Fatalf("%v, %v; want %x to be removed", r, err, removed)
			}
			return r.Added
		}
		id := readmitReplacing(readmitReplacing(0))

		c.Isolate(2)
		lost.Launch()
		c.Heal()
		lost.AwaitReady()
		if lost.Daemon.ID() != id {
			t.Fatalf("joined with ID %x, want %x", lost.Daemon.ID(), id)
		}

		for _, readmitted := range []bool{false, true} { // whether it was readmitted again after the interrupted start
			identityFile := filepath.Join(lost.Dir, "member", "identity.json")
			text, err := os.ReadFile(identityFile)
			if err != nil {
				t.Fatal(err)
			}

			destroy(t, lost)
			previousID := id
			id = readmitReplacing(id)
			// Recreate the identity file that an interrupted first start under the new ID leaves behind.
			text = bytes.Replace(text, []byte(`"started": true`), []byte(`"started": false`), 1)
			text = bytes.ReplaceAll(text, fmt.Append(nil, previousID), fmt.Append(nil, id))
			if readmitted {
				id = readmitReplacing(id)
			}
			if err := errors.Join(os.MkdirAll(filepath.Dir(identityFile), 0o700), os.WriteFile(identityFile, text, 0o600)); err != nil {
				t.Fatal(err)
			}

			launchAll(lost)
			if lost.Daemon.ID() != id {
				t.Fatalf("joined with ID %x, want %x", lost.Daemon.ID(), id)
			}
		}
	})
}

// Hosts that lost their data find each other, but not their old cluster, where the last member was recovered
// alone. They do not form a second cluster, and join once they are added.
func TestReadmit_afterRecovery(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		survivor := c.Members[0]
		lost := c.Members[1:]

		for _, m := range lost {
			destroy(t, m)
		}
		survivor.Stop()
		mustRecover(t, survivor, recovery.Options{})
		launchAll(survivor)

		for _, m := range lost {
			m.Launch()
		}
		cl := client(t, survivor.ClientURL)
		for _, m := range lost {
			if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "refusing to form a new cluster") || !strings.Contains(err.Error(), "member add "+m.Name) {
				t.Errorf("%s said %v", m.Name, err)
			}
			if entries, _ := os.ReadDir(m.Dir); len(entries) > 0 {
				t.Errorf("%s has formed a cluster", m.Name)
			}
		}

		for _, m := range lost {
			retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
			launchAll(m)
		}
	})
}
