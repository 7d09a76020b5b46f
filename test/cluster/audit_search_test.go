package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A search reports each member whose writes it cannot see, but only for the time in which that matters.
func TestAuditSearch_incompleteMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		levels := []string{"writes", "denied", "none"}
		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
			cfg.AuditLog = filepath.Join(dir, cfg.Name+".log")
			cfg.AuditLevel = levels[i]
		}})
		cl := client(t, c.Members[0].ClientURL)
		expect := func(since int64, want string) {
			t.Helper()
			resp, err := conclavepb.NewAuditClient(cl.ActiveConnection()).Search(testContext(t), &conclavepb.AuditSearchRequest{Since: since})
			if got := gapReasons(resp); err != nil || got != want {
				t.Fatalf("gaps %v, error %v; want %q", resp.GetGaps(), err, want)
			}
		}
		expect(0, "level no_log")

		for i := 1; i < len(levels); i++ {
			levels[i] = "writes"
			c.Members[i].Stop()
			c.Members[i].Launch()
			c.Members[i].AwaitReady()
		}
		time.Sleep(10 * time.Second)
		enabled := time.Now().Unix()
		expect(0, "level enabled_later")
		expect(enabled, "")

		status, err := cl.Status(testContext(t), c.Members[2].ClientURL)
		if err != nil {
			t.Fatal(err)
		}
		c.Members[2].Stop()
		expect(enabled, "unreachable")

		time.Sleep(10 * time.Second)
		if _, err := cl.MemberRemove(testContext(t), status.Header.MemberId); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // for an anchor
		expect(enabled, "removed")
		expect(time.Now().Unix(), "")
	})
}

// A run without the log is a gap for exactly that time. Other restarts are not.
func TestAuditSearch_logDisabledForAWhile(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit.log")
		output := file
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.AuditLog = output }})
		m := c.Members[0]
		restart := func(auditLog string) (runningAt int64) {
			time.Sleep(5 * time.Second)
			m.Stop()
			output = auditLog
			m.Launch()
			m.AwaitReady()
			time.Sleep(5 * time.Second)
			return time.Now().Unix()
		}

		before := restart(file)
		during := restart("")
		restart("")
		after := restart(file)
		restart(file)

		search := conclavepb.NewAuditClient(client(t, m.ClientURL).ActiveConnection())
		for _, period := range []struct {
			since, until int64
			gaps         int
		}{{0, 0, 1}, {during, during + 1, 1}, {0, before, 0}, {after, 0, 0}} {
			resp, err := search.Search(testContext(t), &conclavepb.AuditSearchRequest{Since: period.since, Until: period.until})
			if err != nil || len(resp.GetGaps()) != period.gaps {
				t.Errorf("%+v: gaps %v, error %v", period, resp.GetGaps(), err)
			}
		}
	})
}

// A search through any member reports a restore, if it reaches back that far.
func TestAuditSearch_restoredCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		dir := t.TempDir()
		c := testcluster.New(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.AuditLog = filepath.Join(dir, cfg.Name+".log")
		}})
		restoredAt := time.Now().Unix()
		for _, m := range c.Members {
			restore(t, m, file, 0)
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
		}
		time.Sleep(10 * time.Second)

		search := conclavepb.NewAuditClient(client(t, c.Members[0].ClientURL).ActiveConnection())
		for since, want := range map[int64]string{0: "restored restored restored", restoredAt: "restored restored restored", time.Now().Unix(): ""} {
			resp, err := search.Search(testContext(t), &conclavepb.AuditSearchRequest{Since: since})
			if got := gapReasons(resp); err != nil || got != want {
				t.Errorf("since %d: gaps %q, error %v; want %q", since, got, err, want)
			}
		}
	})
}

// The changes that etcd has made to the data are in no audit log.
func TestAuditSearch_dataOfEtcd(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		snapshot := filepath.Join(t.TempDir(), "etcd.db")
		if err := os.WriteFile(snapshot, testkit.Gunzip(t, "../snapshots/testdata/etcd-3.6/snapshot.db.gz"), 0o600); err != nil {
			t.Fatal(err)
		}
		auditLog := filepath.Join(t.TempDir(), "audit.log")
		c := testcluster.New(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.AuditLog = auditLog }})
		m := c.Members[0]
		restore(t, m, snapshot, 0)
		m.Launch()
		m.AwaitReady()

		search := conclavepb.NewAuditClient(client(t, m.ClientURL).ActiveConnection())
		resp, err := search.Search(testContext(t), &conclavepb.AuditSearchRequest{})
		if got := gapReasons(resp); err != nil || got != "enabled_later" {
			t.Errorf("gaps %q, error %v", got, err)
		}
	})
}

func gapReasons(resp *conclavepb.AuditSearchResponse) string {
	var reasons []string
	for _, gap := range resp.GetGaps() {
		reasons = append(reasons, gap.GetReason())
	}
	return strings.Join(reasons, " ")
}
