//go:build linux

package robustness

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/conclave-kv/conclave/test/external/robustness/rig"
)

var operationsFlag = flag.Int("operations", 0, "the approximate number of operations in a round (default 3000; 1000 in the short form)")

// The checks of TestHistory; see the package comment.
const (
	checkLog           = "log"
	checkHash          = "hash"
	checkExpiry        = "expiry"
	checkLinearization = "linearization"
	checkWatch         = "watch"
	checkSerializable  = "serializable"
)

func TestHistory(t *testing.T) {
	operations := 3000
	if shortForm() {
		operations = 1000
	}

	runRounds(t, workload{
		checks: []string{checkLog, checkHash, checkExpiry, checkLinearization, checkWatch, checkSerializable},
		short:  []string{"kill-all", "install"},
		run: func(t *testing.T, r *round) {
			p := profiles[r.choose(1, len(profiles))]
			if shortForm() {
				p = profiles[r.seed%2]
			}
			h := recordHistory(t, r, p, cmp.Or(*operationsFlag, operations))
			if *keepFlag { // first, in case the search is interrupted
				if err := h.save(r.dir); err != nil {
					t.Error(err)
				}
			}

			began := time.Now()
			v := h.validate(searchLimits)
			for check, err := range v.results {
				r.record(t, check, err)
			}

			totals := h.totals()
			t.Logf("%s: %v; validated in %v", p.name, totals, time.Since(began).Round(time.Millisecond))
			for name, n := range totals {
				r.count(name, n)
			}

			if t.Failed() || !v.passed() || *keepFlag {
				if err := errors.Join(h.save(r.dir), v.save(r.dir)); err != nil {
					t.Error(err)
				}
				fmt.Printf("Validate the history of %s again, in test/external/robustness:\n  go test -count=1 -v -run '^TestReport$' -report %s\n", t.Name(), r.dir)
			}
		},
	})
}

// recordHistory runs a round, without a fault if it has none, and returns what the clients and the
// log saw. It records the checks that need the cluster.
func recordHistory(t *testing.T, r *round, p profile, operations int) *history {
	pace := &pacer{Provider: identity.NewIDProvider(), limiter: rate.NewLimiter(fullRate, 30), budget: float64(operations) * p.values}
	rec := &recorder{profile: p, pace: pace, clients: client.NewSet(pace, time.Now()), finish: make(chan struct{})}
	rec.large = r.fault.PoorLinks

	options := r.options()
	options.Compact = func(ctx context.Context, revision int64) error {
		_, err := rec.controlClient.Compact(ctx, revision)
		return err
	}
	c := rig.Start(t, options)
	t.Cleanup(func() { keepLogs(t, c, r.dir) })
	rec.endpoints = c.Endpoints()
	rec.currentEndpoints = c.CurrentEndpoints()
	if len(rec.currentEndpoints) == 0 {
		t.Log("no transactions with only compares are sent, because no member starts with the current version")
	}

	ctx, cancel := context.WithCancel(t.Context())
	stop := func() {
		cancel()
		rec.writers.Wait()
		rec.watchers.Wait()
		rec.clients.Close()
	}
	defer stop()

	if err := rec.start(ctx); err != nil {
		t.Fatal(err)
	}
	// Spend a fifth of the operation budget before the fault, and at least another fifth after it.
	if err := pace.runUntil(ctx, 0.2); err != nil {
		t.Fatal(err)
	}

	if r.fault.Name != "" {
		pace.throttleDuring(0.8, func() { r.inject(t, c) })
	}

	rec.leases.stopGranting.Store(true)
	if err := errors.Join(pace.runUntil(ctx, max(1, pace.spent()+0.2)), rec.stopWriters(cancel)); err != nil {
		t.Error(err)
	}

	expiryErr := awaitExpiry(ctx, rec.controlClient)
	revision, err := rec.writeLast(ctx)
	if err != nil {
		t.Errorf("the last write: %v", err)
	} else {
		r.record(t, checkHash, compareHashes(ctx, rec.endpoints, revision))
		err = rec.awaitEvents(ctx, revision)
	}

	// The validators decide whether these two checks pass.
	for check, err := range map[string]error{checkExpiry: expiryErr, checkWatch: err} {
		if err != nil {
			r.record(t, check, err)
		}
	}

	stop()
	c.Stop()

	log, err := persistedRequests(c.Logs(), options.Etcd != "")
	r.record(t, checkLog, err)
	r.count("batches skipped in a later term", log.skipped)
	if err != nil {
		log.requests = nil // the validators would trust an incomplete list
	}
	return &history{Reports: rec.clients.Reports(), Log: log.requests, NotBefore: rec.leases.notBefore, UniqueRevisions: p.traffic.ExpectUniqueRevision()}
}

// keepLogs copies the Raft logs into the report of a round that failed.
func keepLogs(t *testing.T, c *rig.Cluster, dir string) {
	if c.Stop(); !t.Failed() {
		return
	}
	for i, log := range c.Logs() {
		if err := os.CopyFS(filepath.Join(dir, fmt.Sprintf("log-%d-%s", i, filepath.Base(log))), os.DirFS(log)); err != nil {
			t.Error(err)
		}
	}
}

// A recorder runs the clients of one round.
type recorder struct {
	profile          profile
	large            bool // one more client puts large values
	endpoints        []string
	currentEndpoints []string // of the members that run the current version
	pace             *pacer
	clients          *client.ClientSet
	controlClient    *client.RecordingClient // for the first and last requests
	leases           shortLeases
	watchedRevisions []atomic.Int64 // by member: the revision that watchEverything has reached

	finish            chan struct{}
	writers, watchers sync.WaitGroup
}

func (rec *recorder) start(ctx context.Context) (err error) {
	if rec.controlClient, err = rec.clients.NewClient(rec.endpoints); err != nil {
		return err
	}

	// The validators require a read of the empty store, and check its revision.
	if err := poll(ctx, 10*time.Millisecond, func(ctx context.Context) error {
		_, err := rec.controlClient.Get(ctx, leasePrefix, clientv3.WithPrefix())
		return err
	}); err != nil {
		return err
	}

	mix := restartingTraffic{rec.profile.traffic}
	kv := traffic.KeyValueHigh
	watch := traffic.WatchDefault
	p := traffic.RunTrafficLoopParam{
		QPSLimiter: rec.pace.limiter, IDs: rec.pace, LeaseIDStorage: identity.NewLeaseIDStorage(), Finish: rec.finish,
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(kv.MaxNonUniqueRequestConcurrency),
		KeyStore:                           traffic.NewKeyStore(10, "key"), Storage: traffic.NewKubernetesStorage(),
	}

	rec.leases.base = rec.clients.BaseTime()
	rec.leases.maxKeys = 3
	rec.leases.notBefore = map[int64]time.Duration{}
	if mix.ExpectUniqueRevision() {
		rec.leases.maxKeys = 1
	}

	run := func(wg *sync.WaitGroup, endpoints []string, loop func(*client.RecordingClient)) {
		c, newErr := rec.clients.NewClient(endpoints)
		if err = errors.Join(err, newErr); newErr == nil {
			wg.Go(func() { loop(c) })
		}
	}

	rec.watchedRevisions = make([]atomic.Int64, len(rec.endpoints))
	for i := range rec.endpoints {
		run(&rec.watchers, rec.endpoints[i:i+1], func(c *client.RecordingClient) { watchEverything(ctx, c, &rec.watchedRevisions[i]) })
	}
	run(&rec.writers, rec.endpoints, func(c *client.RecordingClient) { longValues(ctx, c, p, rec.profile.key) })
	run(&rec.writers, rec.endpoints, func(c *client.RecordingClient) { rec.leases.run(ctx, c, p) })
	if rec.large {
		run(&rec.writers, rec.endpoints, func(c *client.RecordingClient) { largeValues(ctx, c, p) })
	}

	return errors.Join(err, rec.startOwnershipChecks(ctx, p),
		traffic.SimulateKeyValueTraffic(ctx, &rec.writers, &kv, rec.endpoints, rec.clients, mix, p),
		traffic.SimulateWatchTraffic(ctx, &rec.writers, &watch, rec.endpoints, rec.clients, mix, traffic.RunWatchLoopParam{
			Config: watch, QPSLimiter: p.QPSLimiter, KeyStore: p.KeyStore, Storage: p.Storage, Finish: rec.finish, Logger: zap.NewNop(),
		}),
		traffic.SimulateCompactionTraffic(ctx, &rec.writers, &traffic.CompactionDefault, rec.endpoints, rec.clients, mix,
			traffic.RunCompactLoopParam{Period: traffic.CompactionDefault.Period, Finish: rec.finish}),
	)
}

// startOwnershipChecks runs checkOwnership with one client for each member of the current version.
// etcd and 0.8.0 answer such transactions from the member's own state, which the validators reject.
func (rec *recorder) startOwnershipChecks(ctx context.Context, p traffic.RunTrafficLoopParam) error {
	if len(rec.currentEndpoints) == 0 {
		return nil
	}

	var members []*client.RecordingClient
	for _, endpoint := range rec.currentEndpoints {
		c, err := rec.clients.NewClient([]string{endpoint})
		if err != nil {
			return err
		}
		members = append(members, c)
	}

	rec.writers.Go(func() { checkOwnership(ctx, members, p) })
	return nil
}

// stopWriters waits for the requests in progress. Some of etcd's have no deadline.
func (rec *recorder) stopWriters(cancel context.CancelFunc) error {
	close(rec.finish)
	timer := time.AfterFunc(time.Minute, cancel)
	rec.writers.Wait()
	if !timer.Stop() {
		return errors.New("a request got no response for a minute after the recovery")
	}
	return nil
}

// writeLast makes an acknowledged write. The validators need one at the end of the log, to bound the
// time of those whose outcome is unknown.
func (rec *recorder) writeLast(ctx context.Context) (revision int64, err error) {
	err = poll(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		resp, err := rec.controlClient.Put(ctx, "last", strconv.Itoa(rec.pace.NewRequestID()))
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision, err
}

// awaitEvents waits until the watch on every member has received a revision. The validators do not
// notice a watch that stalls.
func (rec *recorder) awaitEvents(ctx context.Context, revision int64) error {
	return poll(ctx, 10*time.Millisecond, func(context.Context) error {
		for i := range rec.watchedRevisions {
			if seen := rec.watchedRevisions[i].Load(); seen < revision {
				return fmt.Errorf("the watch on member %d stalled at revision %d of %d", i, seen, revision)
			}
		}
		return nil
	})
}
