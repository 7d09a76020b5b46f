package overload_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/overload"
	"github.com/conclave-kv/conclave/test/testproc"
)

var keyLength = flag.Int("key-length", 0, "the length of the keys of TestSideJobs")

const (
	jobTimeout = 5 * time.Minute
	keysPerTxn = 1000
	// fillStep is about how many bytes of memory are filled between two runs of doctor.
	fillStep = 6 << 20
)

// A fullCluster has as many keys as doctor accepts.
type fullCluster struct {
	overload.Target
	t       *testing.T
	members []*member
	client  *clientv3.Client
	keys    int
}

// Members that are as full as doctor allows survive each side job and a rolling restart under writes.
func TestSideJobs(t *testing.T) {
	if *keyLength == 0 {
		testkit.SkipForSuite(t, "side-jobs", "needs memory cgroups and several minutes")
	}
	testkit.SkipUnlessLinux(t, "needs memory cgroups")

	c := startFullCluster(t)
	defer requireSurvival(t, c.members)
	c.fill()
	load := testproc.StartLoad(20*time.Millisecond, c.write)
	defer load.Stop()

	for _, job := range []struct {
		name string
		run  func()
	}{
		{"backup", func() { c.command("snapshot", "take") }},
		{"snapshot for a client", func() { c.command("snapshot", "save", filepath.Join(t.TempDir(), "db")) }},
		{"hash", func() { c.command("endpoint", "hashkv", "--cluster") }},
		{"compaction", func() { c.command("compaction", fmt.Sprint(load.Acknowledged().Revision())) }},
		{"defragmentation", c.defragment},
		{"snapshot for a follower", func() { c.catchUp(load) }},
		{"rolling restart", c.restartAll},
		{"test restores", c.awaitTestRestores},
		{"scrub", c.awaitScrubs},
	} {
		began := time.Now()
		job.run()
		load.AwaitWrite(t, jobTimeout)
		t.Logf("%s took %.0f s", job.name, time.Since(began).Seconds())
	}

	load.Stop()
	load.Acknowledged().Verify(t, "after the jobs", c.client)
	t.Logf("%d writes succeeded, and %d failed", len(load.Acknowledged()), len(load.Failures()))
}

func startFullCluster(t *testing.T) *fullCluster {
	c := &fullCluster{t: t}
	output := newOutputDir(t, fmt.Sprint("side-jobs-", *keyLength))
	var endpoints []string
	for _, name := range []string{"m1", "m2", "m3"} {
		m := newMember(t, name, output, overloadLimits)
		if m.cgroup == nil {
			t.Fatal("the test needs real memory cgroups")
		}
		m.grace = time.Minute
		m.Env = append(m.Env, "GOGC=", fmt.Sprint("CONCLAVE_MAX_TXN_OPS=", keysPerTxn),
			"CONCLAVE_SNAPSHOT_COUNT=200", "CONCLAVE_SNAPSHOT_CATCHUP_ENTRIES=200",
			"CONCLAVE_BACKUP_EVERY=2m") // a sixth of it passes twice before the segments' test restore
		c.members = append(c.members, m)
		endpoints = append(endpoints, m.ClientURL)
	}

	c.Target = startConclave(t.Context(), t, c.members)
	c.client = testproc.NewClient(t, clientv3.Config{Endpoints: endpoints, TLS: c.TLS("root")}, grpc.WithNoProxy())
	return c
}

func putOf(key int) clientv3.Op {
	return clientv3.OpPut(fmt.Sprintf("app/%09d", key)+strings.Repeat("k", *keyLength-13), "value")
}

func (c *fullCluster) commit(ctx context.Context, ops []clientv3.Op) (revision int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	resp, err := c.client.Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return 0, err
	}
	return resp.Header.Revision, nil
}

// write writes a new key, and adds history to some of the others.
func (c *fullCluster) write(ctx context.Context, key string) (int64, error) {
	const overwrites = 20
	ops := []clientv3.Op{clientv3.OpPut(key, key)}
	first := rand.IntN(c.keys - overwrites)
	for i := range overwrites {
		ops = append(ops, putOf(first+i))
	}
	return c.commit(ctx, ops)
}

// fill adds keys until doctor objects, so it ends one step beyond what doctor accepts.
func (c *fullCluster) fill() {
	const keyOverhead = 80
	for !c.doctorObjects() || !c.doctorObjectsAtRest() {
		for end := c.keys + fillStep/(*keyLength+keyOverhead); c.keys < end; c.keys += keysPerTxn {
			var ops []clientv3.Op
			for i := range keysPerTxn {
				ops = append(ops, putOf(c.keys+i))
			}
			testkit.UntilNoError(c.t, time.Minute, "a write", func() error {
				_, err := c.commit(c.t.Context(), ops)
				return err
			})
		}
	}
	c.t.Logf("%d keys of %d bytes take %.0f MiB", c.keys, *keyLength, c.members[0].metric("conclave_memory_own_bytes")/(1<<20))
}

func (c *fullCluster) doctorObjects() bool {
	report, _ := c.Try("doctor", "-w", "json") // other checks may fail
	return strings.Contains(report, "too-many-keys") || strings.Contains(report, "data-near-memory")
}

// doctorObjectsAtRest makes the members measure their data first, because the last measurement included full queues.
func (c *fullCluster) doctorObjectsAtRest() bool {
	for _, m := range c.members {
		c.profile(m, "heap?gc=1")
	}
	return c.doctorObjects()
}

func (c *fullCluster) profile(m *member, name string) string {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: c.TLS("root")}, Timeout: time.Minute}
	defer client.CloseIdleConnections()

	body, err := download(client, m.ClientURL+"/debug/pprof/"+name)
	testkit.Must(c.t, err)
	return string(body)
}

func (c *fullCluster) command(args ...string) {
	c.Command(append(args, "--command-timeout", jobTimeout.String())...)
}

func (c *fullCluster) defragment() {
	for _, m := range c.members {
		ctx, cancel := context.WithTimeout(c.t.Context(), jobTimeout)
		_, err := c.client.Defragment(ctx, m.ClientURL)
		cancel()
		testkit.Must(c.t, err)
	}
}

// metric returns the first sample of a metric, or 0 if the member does not report it.
func (m *member) metric(name string) float64 {
	text, _, _ := m.Get("/metrics", 10*time.Second)
	match := regexp.MustCompile(`(?m)^` + name + `(?:\{.*\})? (.*)`).FindStringSubmatch(text)
	if match == nil {
		return 0
	}
	value, _ := strconv.ParseFloat(match[1], 64)
	return value
}

func (c *fullCluster) await(what string, condition func() bool) {
	c.t.Helper()
	c.awaitProgress(what, condition, func() bool { return false })
}

// awaitProgress waits for the condition, and fails after jobTimeout without progress. It polls slowly, because
// the conditions are expensive for the members.
func (c *fullCluster) awaitProgress(what string, condition, progress func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(jobTimeout); !condition(); time.Sleep(time.Second) {
		if progress() {
			deadline = time.Now().Add(jobTimeout)
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c *fullCluster) start(m *member) {
	m.start(c.t.Context())
	c.await(m.Name+" to be ready", func() bool {
		_, _, err := m.Get("/readyz", 10*time.Second)
		return err == nil
	})
}

// catchUp stops a member for longer and longer, until it needs a snapshot.
func (c *fullCluster) catchUp(load *testproc.Load) {
	m := c.members[2]
	writes := 400
	c.await("a snapshot transfer", func() bool {
		writes *= 2
		m.kill()
		load.AwaitWrites(c.t, jobTimeout, writes)
		c.start(m)
		return m.metric("etcd_network_snapshot_receive_success") > 0
	})
}

func (c *fullCluster) restartAll() {
	for _, m := range c.members {
		m.kill()
		c.start(m)
	}
}

// awaitTestRestores waits for both test restores, which are due after a start. They succeed, or are reported as not run.
func (c *fullCluster) awaitTestRestores() {
	c.command("snapshot", "take")
	c.await("the test restores", func() bool {
		for _, m := range c.members {
			segmentsTested := strings.Contains(m.Process.Output(), "the test restore of continuous backup succeeded")
			if segmentsTested && m.metric("conclave_backup_last_restore_timestamp_seconds") > 0 {
				m.logf("has passed both test restores")
				return true
			}
		}

		report, _ := c.Try("doctor", "-w", "json")
		note := regexp.MustCompile(`test restore not run[^"]*raise the memory limit`).FindString(report)
		if note != "" {
			c.t.Log(note)
		}
		return note != ""
	})
}

// awaitScrubs waits as long as the scrubs advance, because they slow down with the machine.
func (c *fullCluster) awaitScrubs() {
	for _, m := range c.members {
		completed := func() bool {
			return m.metric("conclave_scrub_last_completed_timestamp_seconds") > m.metric("process_start_time_seconds")
		}
		// A scrub pauses only after it has finished a step, and for a few seconds at most.
		pausing := func() bool { return strings.Contains(c.profile(m, "goroutine?debug=1"), ".pacer.") }
		c.awaitProgress("a scrub on "+m.Name, completed, pausing)
	}
}
