package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func limitOf(user string) *conclavepb.LimitSubject {
	return &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_User{User: user}}
}

// putConcurrently sends five puts at once, which exceeds a limit of one a second however slowly they complete. It
// returns one of their errors.
func putConcurrently(t *testing.T, c *clientv3.Client) (refused error) {
	t.Helper()
	errs := make(chan error)
	for range 5 {
		go func() {
			_, err := c.Put(testContext(t), "jobs/ci/1", "v")
			errs <- err
		}()
	}
	for range 5 {
		if err := <-errs; err != nil {
			refused = err
		}
	}
	return refused
}

// putUntilLimited sends puts until one is refused by a limit. It returns the error.
func putUntilLimited(t *testing.T, c *clientv3.Client) (refused error) {
	t.Helper()
	testkit.Until(t, "a put beyond the limit to be refused", func() bool {
		refused = putConcurrently(t, c)
		return refused != nil
	})
	return refused
}

// A limit is enforced on every member, only for its user, and survives a restart.
func TestLimits_onACluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpSecondAdmin(t, client(t, c.Members[0].ClientURL))
		root := userClient(t, "root", c.Endpoints()...)
		for _, do := range []func() error{
			func() error { _, err := root.UserAdd(testContext(t), "ci", "ci"); return err },
			func() error { _, err := root.UserGrantRole(testContext(t), "ci", "root"); return err },
		} {
			if err := do(); err != nil {
				t.Fatal(err)
			}
		}

		shares := conclavepb.NewSharesClient(root.ActiveConnection())
		_, err := shares.SetLimit(testContext(t), &conclavepb.Limit{Subject: limitOf("ci"), Writes: 1})
		testkit.Must(t, err)

		check := func(m *testcluster.Member) {
			t.Helper()
			err := putUntilLimited(t, userClient(t, "ci", m.ClientURL))
			const want = `etcdserver: too many requests: user "ci" may have 1 writes a second on each member`
			if !strings.Contains(err.Error(), want) || status.Code(err) != codes.ResourceExhausted {
				t.Errorf("%s refused with %s %v", m.Name, status.Code(err), err)
			}
			boss := userClient(t, "boss", m.ClientURL)
			for range 20 {
				if _, err := boss.Put(testContext(t), "k", "v"); err != nil {
					t.Errorf("%s: a put of another user: %v", m.Name, err)
				}
			}
		}
		for _, m := range c.Members {
			check(m)
		}

		c.Members[2].Stop()
		launchAll(c.Members[2])
		check(c.Members[2])

		if _, err := shares.SetLimit(testContext(t), &conclavepb.Limit{Subject: limitOf("ci"), Writes: 1, ReportOnly: true}); err != nil {
			t.Fatal(err)
		}
		ci := userClient(t, "ci", c.Members[0].ClientURL)
		memberShares := conclavepb.NewSharesClient(userClient(t, "root", c.Members[0].ClientURL).ActiveConnection())
		reporting := func() *conclavepb.LimitState {
			r, err := memberShares.ListLimits(testContext(t), &conclavepb.ListLimitsRequest{})
			if err != nil || len(r.GetLimits()) != 1 || !r.GetLimits()[0].GetLimit().GetReportOnly() {
				return nil
			}
			return r.GetLimits()[0]
		}
		testkit.Until(t, "the member to have the changed limit", func() bool { return reporting() != nil })
		testkit.Until(t, "a report-only limit to count a request", func() bool {
			if err := putConcurrently(t, ci); err != nil {
				t.Fatalf("a report-only limit rejected a request: %v", err)
			}
			return reporting().GetRefused() > 0
		})

		if _, err := shares.RemoveLimit(testContext(t), &conclavepb.RemoveLimitRequest{Subject: limitOf("ci")}); err != nil {
			t.Fatal(err)
		}
		if _, err := shares.RemoveLimit(testContext(t), &conclavepb.RemoveLimitRequest{Subject: limitOf("ci")}); status.Code(err) != codes.NotFound {
			t.Errorf("removing it again: %v", err)
		}
		if _, err := conclavepb.NewSharesClient(ci.ActiveConnection()).Usage(testContext(t), &conclavepb.UsageRequest{}); err != nil {
			t.Error(err)
		}
	})
}

// A member reports usage by user and by key prefix.
func TestUsage_ofAMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		alice := secureClient(t, c, "alice")
		bob := secureClient(t, c, "bob")

		for n := range 10 {
			putThrough(t, alice, fmt.Sprint("/jobs/a/", n), "12345")
		}
		if _, err := bob.Get(testContext(t), "/jobs/a/", clientv3.WithPrefix()); err != nil {
			t.Fatal(err)
		}

		var seen atomic.Int64
		ctx, cancel := context.WithCancel(testContext(t))
		defer cancel()
		for r := range bob.Watch(ctx, "/jobs/", clientv3.WithPrefix(), clientv3.WithRev(1)) {
			if seen.Add(int64(len(r.Events))) >= 10 {
				break
			}
		}

		r, err := conclavepb.NewSharesClient(alice.ActiveConnection()).Usage(testContext(t), &conclavepb.UsageRequest{})
		if err != nil {
			t.Fatal(err)
		}
		usageOf := func(name string) *conclavepb.Usage {
			i := slices.IndexFunc(r.GetCallers(), func(u *conclavepb.Usage) bool { return u.GetUser() == name })
			if i < 0 {
				t.Fatalf("%s is not among %v", name, r.GetCallers())
			}
			return r.GetCallers()[i]
		}

		if a := usageOf("alice"); a.GetWrites() != 10 || a.GetBytesIn() != 10*uint64(len("/jobs/a/012345")) {
			t.Errorf("alice, who put ten keys, is counted as %v", a)
		}
		if b := usageOf("bob"); b.GetReads() != 1 || b.GetBytesOut() <= 10*uint64(len("/jobs/a/012345")) {
			t.Errorf("bob, who read ten keys and watched them, is counted as %v", b)
		}
		if !slices.ContainsFunc(r.GetPrefixes(), func(u *conclavepb.Usage) bool {
			return string(u.GetPrefix()) == "/jobs/a/" && u.GetWrites() == 10 && u.GetReads() == 1
		}) {
			t.Errorf("the prefixes are %v", r.GetPrefixes())
		}
	})
}

// A restored cluster has the limits of the snapshot, as it has its users.
func TestRestore_keepsLimits(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		limit := &conclavepb.Limit{Subject: limitOf("ci"), Reads: 7}
		_, err := conclavepb.NewSharesClient(cl.ActiveConnection()).SetLimit(testContext(t), limit)
		testkit.Must(t, err)

		file := saveSnapshot(t, cl)
		restored := testcluster.New(t, 1, testcluster.Options{})
		restore(t, restored.Members[0], file, 0)
		launchAll(restored.Members[0])
		r, err := conclavepb.NewSharesClient(client(t, restored.Endpoints()...).ActiveConnection()).ListLimits(testContext(t), &conclavepb.ListLimitsRequest{})
		if err != nil || len(r.GetLimits()) != 1 || !proto.Equal(r.GetLimits()[0].GetLimit(), limit) {
			t.Errorf("the restored cluster has %v, %v", r, err)
		}
	})
}
