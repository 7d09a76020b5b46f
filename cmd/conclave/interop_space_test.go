//go:build interop

package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/test/testproc"
)

// startWithQuota runs a member of its own with a quota and returns its endpoint.
func startWithQuota(t *testing.T, quota int) string {
	t.Helper()
	c := testproc.NewCluster(t, 1)
	m := c.Members[0]
	c.Program = "conclave"
	m.Launch("--cluster-secret-file=", "--quota-backend-bytes", fmt.Sprint(quota))
	m.AwaitReady()
	return m.IP + ":" + m.ClientPort
}

const spaceExceeded = "etcdserver: mvcc: database space exceeded"

// etcd's users repair a full store with etcdctl. The quota is 13 pages, as in
// etcd's own test. The alarm is still there when they disarm it.
func TestEtcdctl_fullCompactDisarm(t *testing.T) {
	t.Parallel()
	etcdctl := realTool(t, "etcdctl")
	endpoint := startWithQuota(t, 13*4096)
	do := func(words ...string) outcome { t.Helper(); return call(t, etcdctl, endpoint, "", words...) }

	page := strings.Repeat("b", 4096)
	full := false
	for range 20 {
		if r := do("put", "key", page); r.code != 0 {
			full = strings.Contains(r.errors, spaceExceeded)
			break
		}
	}
	if !full {
		t.Fatal("20 pages did not exceed a quota of 13 pages")
	}

	if r := do("alarm", "list"); !strings.Contains(r.stdout, "alarm:NOSPACE") {
		t.Errorf("alarms: %+v", r)
	}
	if r := do("endpoint", "health"); r.code == 0 {
		t.Errorf("healthy: %+v", r)
	}
	if r := do("put", "small", "x"); !strings.Contains(r.errors, spaceExceeded) {
		t.Errorf("a put while there is an alarm: %+v", r)
	}

	for _, line := range []string{"del none", "compact " + currentRevision(t, etcdctl, endpoint) + " --physical", "defrag"} {
		if r := do(words(line)...); r.code != 0 {
			t.Errorf("%s: %+v", line, r)
		}
	}
	if r := do("alarm", "disarm"); !strings.Contains(r.stdout, "alarm:NOSPACE") {
		t.Errorf("disarmed: %+v", r)
	}
	if r := do("put", "small", "x"); r.code != 0 {
		t.Errorf("a put afterwards: %+v", r)
	}
}

// currentRevision returns the current revision, as etcdctl prints it.
func currentRevision(t *testing.T, etcdctl, endpoint string) string {
	t.Helper()
	for line := range strings.Lines(call(t, etcdctl, endpoint, "", "get", "none", "-w", "fields").stdout) {
		if n, ok := strings.CutPrefix(line, `"Revision" : `); ok {
			return strings.TrimSpace(n)
		}
	}
	t.Fatal("no revision")
	return ""
}

// A member recovers automatically each time it reaches its quota: deletes and compactions succeed while it is
// full, and then it accepts writes again.
func TestEtcdctl_fillAndFreeAtRandom(t *testing.T) {
	t.Parallel()
	etcdctl := realTool(t, "etcdctl")
	endpoint := startWithQuota(t, 256<<10)
	do := func(words ...string) outcome { t.Helper(); return call(t, etcdctl, endpoint, "", words...) }
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 4 {
		keys := 1 + rng.IntN(100)
		value := strings.Repeat("v", 2<<10+rng.IntN(30<<10))
		// Write until the quota is exceeded.
		for n := 0; ; n++ {
			if _, err := client.Put(t.Context(), fmt.Sprint("key/", n%keys), value); err != nil {
				if !strings.Contains(err.Error(), spaceExceeded) {
					t.Fatalf("round %d: put %d: %v", round, n, err)
				}
				break
			}
			if n == 3000 {
				t.Fatalf("round %d: never full", round)
			}
		}

		for n := range keys {
			if rng.IntN(3) > 0 {
				continue
			}
			if r := do("del", fmt.Sprint("key/", n)); r.code != 0 {
				t.Fatalf("round %d: a delete in a full store: %+v", round, r)
			}
		}
		if r := do("del", "key/", "--prefix"); r.code != 0 {
			t.Fatalf("round %d: deletes in a full store: %+v", round, r)
		}

		if r := do("compact", currentRevision(t, etcdctl, endpoint)); r.code != 0 {
			t.Fatalf("round %d: a compaction in a full store: %+v", round, r)
		}
		if rng.IntN(2) == 0 {
			if r := do("defrag"); r.code != 0 {
				t.Fatalf("round %d: %+v", round, r)
			}
		}

		for deadline := time.Now().Add(time.Minute); do("put", "again", "x").code != 0; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("round %d: no writes a minute after there was space: %+v", round, do("endpoint", "status", "-w", "table"))
			}
		}
	}
}
