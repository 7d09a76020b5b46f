package cluster_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// metricSum adds up the series of a metric that a member exports.
func metricSum(t *testing.T, m *testcluster.Member, name string) float64 {
	t.Helper()
	return metricSumBy(t, testcluster.HTTPClient(t, nil), m, name)
}

// metricSumBy is like metricSum, but uses the given HTTP client, for members that require TLS.
func metricSumBy(t *testing.T, client *http.Client, m *testcluster.Member, name string) float64 {
	t.Helper()
	resp, err := client.Get(m.ClientURL + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	sum := 0.0
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		line := lines.Text()
		if series, value, ok := strings.Cut(line, " "); ok && (series == name || strings.HasPrefix(series, name+"{")) {
			v, err := strconv.ParseFloat(value, 64)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			sum += v
		}
	}
	return sum
}

// putLoad puts small values through a client until it is stopped.
type putLoad struct {
	puts       atomic.Int64
	maxLatency atomic.Int64 // longest put, in nanoseconds
	stop       context.CancelFunc
	wg         sync.WaitGroup
}

func startLoad(t *testing.T, c *clientv3.Client, workers int) *putLoad {
	l := &putLoad{}
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop

	for w := range workers {
		l.wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				start := time.Now()
				if _, err := c.Put(testContext(t), fmt.Sprintf("small-%d-%d", w, n%100), strings.Repeat("v", 200)); err != nil {
					t.Errorf("put: %v", err)
					return
				}
				l.puts.Add(1)
				if took := int64(time.Since(start)); took > l.maxLatency.Load() {
					l.maxLatency.Store(took)
				}
			}
		})
	}

	t.Cleanup(l.stopAndWait)
	return l
}

func (l *putLoad) stopAndWait() {
	l.stop()
	l.wg.Wait()
}

// measure returns the puts per second and the highest latency while f runs.
func (l *putLoad) measure(f func()) (rate float64, maxLatency time.Duration) {
	before := l.puts.Load()
	start := time.Now()
	l.maxLatency.Store(0)
	f()
	return float64(l.puts.Load()-before) / time.Since(start).Seconds(), time.Duration(l.maxLatency.Load())
}

// A member that has fallen behind the truncated log receives the leader's snapshot under write load, and catches
// up.
func TestCluster_installUnderLoad(t *testing.T) {
	testcluster.RealTime(t, "compares rates of writes")
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "writes some 200 MiB on each member")

	c := testcluster.Start(t, 3, testcluster.Options{})
	leader := c.AwaitLeader()
	lagging := c.Members[(leader+1)%3]
	cli := client(t, c.Members[leader].ClientURL)

	lagging.Stop()
	large := strings.Repeat("x", 1<<20)
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			for n := range 52 {
				if _, err := cli.Put(testContext(t), fmt.Sprintf("large-%d-%d", w, n%4), large); err != nil {
					t.Errorf("put: %v", err)
					return
				}
			}
		})
	}
	wg.Wait()

	l := startLoad(t, cli, 8)
	rateBefore, maxBefore := l.measure(func() { time.Sleep(time.Second) }) // only for the log
	rateDuring, maxDuring := l.measure(func() {
		launchAll(lagging)
		testkit.Until(t, "the install", func() bool { return metricSum(t, lagging, "etcd_network_snapshot_receive_success") >= 1 })
	})
	rateAfter, maxAfter := l.measure(func() { time.Sleep(3 * time.Second) })
	t.Logf("puts a second: %.0f before, %.0f during the install, %.0f after it with one member more; longest %v, %v, %v",
		rateBefore, rateDuring, rateAfter, maxBefore, maxDuring, maxAfter)
	if rateDuring < rateAfter/4 {
		t.Errorf("the install reduces writes from %.0f to %.0f a second", rateAfter, rateDuring)
	}

	l.stopAndWait()
	awaitEqualHistory(t, c)
	sent := 0.0
	for _, m := range c.Members {
		sent += metricSum(t, m, "etcd_network_snapshot_send_success")
	}
	if sent < 1 {
		t.Error("no member's metrics count the install")
	}

	if _, err := client(t, lagging.ClientURL).Put(testContext(t), "after", "v"); err != nil {
		t.Errorf("put through the member: %v", err)
	}
}
