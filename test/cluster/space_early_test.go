package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

const smallQuota = 4 << 20

// A quotaCluster has a small quota, and a client that fills it.
type quotaCluster struct {
	*testcluster.Cluster
	t       *testing.T
	client  *clientv3.Client
	written map[int64]time.Time // by revision
}

func startQuotaCluster(t *testing.T, size int, configure func(int, *daemon.Config)) *quotaCluster {
	c := testcluster.Start(t, size, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
		cfg.QuotaBackendBytes = smallQuota
		if configure != nil {
			configure(i, cfg)
		}
	}})
	return &quotaCluster{Cluster: c, t: t, client: dialer(t, c)(c.Endpoints()...), written: map[int64]time.Time{}}
}

// put writes one percent of the quota.
func (c *quotaCluster) put(key string) error {
	resp, err := c.client.Put(c.t.Context(), key, strings.Repeat("x", smallQuota/100+1))
	if err == nil {
		c.written[resp.Header.Revision] = time.Now()
	}
	return err
}

// overwrite puts one key repeatedly, and checks that five minutes of history remain.
func (c *quotaCluster) overwrite(percent int, pause time.Duration) {
	c.t.Helper()
	for i := range percent {
		if err := c.put("k"); err != nil {
			c.t.Fatalf("put %d: %v", i, err)
		}
		time.Sleep(pause)
		if age := time.Since(c.written[c.compacted()]); age < 5*time.Minute {
			c.t.Fatalf("only %v of history remain", age)
		}
	}
}

// fill writes to a number of keys until the quota is exceeded.
func (c *quotaCluster) fill(keys int) {
	c.t.Helper()
	var err error
	for i := 0; i < 200 && err == nil; i++ {
		err = c.put(fmt.Sprint(i % keys))
		time.Sleep(200 * time.Millisecond)
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		c.t.Fatalf("the last put: %v", err)
	}
}

func (c *quotaCluster) compacted() int64 {
	return int64(metricSum(c.t, c.Members[c.AwaitLeader()], "etcd_debugging_mvcc_compact_revision"))
}

func (c *quotaCluster) wantAllHistory() {
	c.t.Helper()
	if revision := c.compacted(); revision > 0 {
		c.t.Fatalf("compacted at revision %d", revision)
	}
}

func (c *quotaCluster) restart() {
	c.Stop()
	launchAll(c.Members...)
	c.client = dialer(c.t, c.Cluster)(c.Endpoints()...)
}

func (c *quotaCluster) wantWarning() {
	t := c.t
	t.Helper()
	found := noticesOf(runDoctor(t, c.Members[0].Config()))
	testhealth.Provoked(t, "compacted-early", found...)

	revision := c.compacted()
	reach := fmt.Sprintf("%s UTC (revision %d)", c.written[revision].UTC().Format(time.DateTime), revision)
	if !strings.Contains(fmt.Sprint(found), "revert reaches back to "+reach) {
		t.Errorf("no warning names %s: %v", reach, found)
	}
}

func TestEarlyCompaction_fourTimesTheQuotaInAnHour(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipSlowUnderRace(t, "it writes four times the quota on three members")
	testcluster.Run(t, func(t *testing.T) {
		c := startQuotaCluster(t, 3, nil)
		const pause = 5 * time.Second
		c.overwrite(150, pause)
		c.wantWarning()

		leader := c.Members[c.AwaitLeader()]
		leader.Stop()
		launchAll(leader)
		c.wantWarning()
		c.overwrite(125, pause)

		c.restart()
		c.wantWarning()
		c.overwrite(125, pause)
		awaitEqualHistory(t, c.Cluster)
	})
}

func TestEarlyCompaction_keepsFiveMinutesAndReports(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		auditLog := filepath.Join(t.TempDir(), "audit.log")
		c := startQuotaCluster(t, 1, func(_ int, cfg *daemon.Config) {
			cfg.AuditLog = auditLog
			cfg.AuditLevel = "denied"
		})
		start := time.Now()
		c.fill(1)
		c.restart()
		time.Sleep(5*time.Minute - time.Since(start))
		c.wantAllHistory()

		time.Sleep(time.Minute)
		c.overwrite(1, time.Second)
		c.wantWarning()

		records, err := os.ReadFile(auditLog)
		if err != nil {
			t.Fatal(err)
		}
		audited := strings.Count(string(records), "/conclave.Member/CompactEarly")
		counted := int(metricSum(t, c.Members[0], "conclave_early_compactions_total"))
		if counted == 0 || audited != counted {
			t.Errorf("counted %d compactions, and audited %d", counted, audited)
		}

		time.Sleep(61 * time.Minute)
		if found := fmt.Sprint(noticesOf(runDoctor(t, c.Members[0].Config()))); strings.Contains(found, "compacted early") {
			t.Errorf("after an hour: %s", found)
		}
	})
}

func TestEarlyCompaction_isTheOnlyOneAsEtcd(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startQuotaCluster(t, 1, func(_ int, cfg *daemon.Config) {
			*cfg = config.AsEtcd(*cfg)
		})
		c.overwrite(3, time.Second)
		time.Sleep(75 * time.Minute)
		c.wantAllHistory()

		c.overwrite(120, 5*time.Second)
		c.wantWarning()
	})
}

func TestEarlyCompaction_anotherMemberIsFullFirst(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startQuotaCluster(t, 3, func(i int, cfg *daemon.Config) {
			if i == 0 {
				cfg.QuotaBackendBytes *= 2
				cfg.LeaderPriority = 10
			}
		})
		c.fill(1)
		time.Sleep(4 * time.Minute)
		if leader := c.AwaitLeader(); leader != 0 {
			t.Fatalf("member %d leads", leader)
		}

		time.Sleep(2 * time.Minute)
		c.overwrite(1, time.Second)
		c.wantWarning()
	})
}

func TestEarlyCompaction_noWarningForAUsersCompaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startQuotaCluster(t, 1, nil)
		c.overwrite(70, 6*time.Second)
		if _, err := c.client.Compact(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		awaitHealthyWithNote(t, c.client, "compacted early", false)

		for c.compacted() == 5 {
			c.overwrite(1, 6*time.Second)
		}
		c.overwrite(1, time.Second) // the status counts freed pages as used until the next commit
		awaitHealthyWithNote(t, c.client, "compacted early", true)
	})
}

func TestEarlyCompaction_keepsHistory(t *testing.T) {
	for name, test := range map[string]struct {
		retention string
		prepare   func(*quotaCluster)
	}{
		"explicit retention": {"1h", func(c *quotaCluster) { c.fill(1) }},
		"current keys": {"", func(c *quotaCluster) {
			c.overwrite(3, time.Second)
			c.fill(200)
		}},
		"full disk": {"", func(c *quotaCluster) {
			c.overwrite(60, time.Second)
			c.Members[0].SetFreeSpace(1 << 20)
		}},
		"user's alarm": {"", func(c *quotaCluster) {
			c.overwrite(60, time.Second)
			members, err := c.client.MemberList(c.t.Context())
			if err != nil {
				c.t.Fatal(err)
			}
			alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: members.Members[0].ID}
			if _, err := pb.NewMaintenanceClient(c.client.ActiveConnection()).Alarm(c.t.Context(), alarm); err != nil {
				c.t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := startQuotaCluster(t, 1, func(_ int, cfg *daemon.Config) { cfg.AutoCompactionRetention = test.retention })
				test.prepare(c)
				time.Sleep(7 * time.Minute)

				c.wantAllHistory()
				if err := c.put("k"); !errors.Is(err, rpctypes.ErrNoSpace) {
					t.Errorf("put: %v", err)
				}
			})
		})
	}
}
