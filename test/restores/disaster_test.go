package restores_test

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	faults   = flag.Int("faults", 12, "minimum number of leader kills and store outages")
	targets  = flag.Int("targets", 100, "number of different, random times to restore")
	stateMiB = flag.Int("state-mib", 1024, "size of the state whose restore is timed")
	changes  = flag.Int("changes", 360_000, "writes after its snapshot; the default is an hour at 100 a second")
)

// write is a Writer that overwrites and deletes a few keys, some of them with leases.
func (d *deployment) write(ctx context.Context, _ string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	key := func() string { return fmt.Sprint("/k/", rand.N(200)) }
	ops := []clientv3.Op{clientv3.OpPut(key(), cryptorand.Text())}
	switch rand.N(10) {
	case 0:
		ops = append(ops, clientv3.OpDelete(key()))
	case 1:
		if lease, err := d.client.Grant(ctx, 2+rand.Int64N(60)); err == nil {
			ops = append(ops, clientv3.OpPut(key(), "leased", clientv3.WithLease(lease.ID)))
		}
	}

	resp, err := d.client.Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return 0, err
	}
	return resp.Header.Revision, nil
}

// state is a revision, and the JSON of its keys with their values, versions, revisions and leases.
type state struct{ revision, keys string }

func (d *deployment) stateOf(report, pattern, keys string) state {
	var resp struct{ Kvs json.RawMessage }
	must(d.t, json.Unmarshal([]byte(keys), &resp))
	found := regexp.MustCompile(pattern).FindStringSubmatch(report)
	if found == nil {
		d.t.Fatalf("no revision in %q", report)
	}
	return state{found[1], string(resp.Kvs)}
}

// After leader kills and store outages, all members are destroyed while clients write.
func TestDisaster(t *testing.T) {
	d := deploy(t)
	load := testproc.StartLoad(40*time.Millisecond, d.write, d.write, d.write, d.write)
	defer load.Stop()
	first := d.awaitBackup(10).Last.Time

	// Cycle through a leader kill, a store outage, and both at once, until each target can have its own second.
	for i := 0; i < *faults || time.Since(first) < time.Duration(*targets+10)*time.Second; i++ {
		d.outage.Store(i%3 != 0)
		leader := d.AwaitLeader()
		if i%3 != 1 {
			leader.Proc.Kill()
		}
		time.Sleep(3*time.Second + rand.N(5*time.Second)) // the duration of the fault
		if d.outage.Store(false); i%3 != 1 {
			leader.Launch(d.flags()...)
		}
	}
	d.AwaitLeader()

	// Record the cluster's state at random times, to compare with restores to those times.
	original := map[string]state{}
	for _, second := range rand.Perm(int(time.Since(first).Seconds()) - 1)[:*targets] {
		at := first.Add(time.Duration(second) * time.Second).Format(time.RFC3339)
		keys, report := d.run("get", "--prefix", "/", "--at", at, "-w", "json", "--endpoints", d.AwaitLeader().ClientURL())
		original[at] = d.stateOf(report, `Using revision (\d+)`, keys)
	}

	current, err := d.client.Get(t.Context(), "none")
	must(t, err)
	d.awaitBackup(current.Header.Revision) // the bound holds only once the last outage is over
	time.Sleep(rand.N(5 * time.Second))    // any moment between two segments
	d.destroy()
	load.Stop()

	for at, want := range original {
		report, _ := d.run("snapshot", "restore", d.location, "--decrypt-key-file", "backup.key", "--restore-to", at, "--data-dir", "past")
		keys, _ := d.run("snapshot", "get", "past/member/snap/db", "--prefix", "/", "-w", "json")
		if got := d.stateOf(report, `Target: .* \(revision (\d+)\)`, keys); got != want {
			t.Errorf("at %s: restored %v, the original had %v", at, got, want)
		}
		must(t, os.RemoveAll(filepath.Join(d.Dir, "past")))
	}

	took := d.restore()
	acked := load.Acknowledged()
	lost := d.lossWindow(acked)
	t.Logf("%d target times match; the restore took %v; %.1f seconds of %d acknowledged writes were lost", len(original), took, lost.Seconds(), len(acked))
	if lost > 5*time.Second {
		t.Error("more than 5 seconds were lost")
	}
}

// lossWindow returns the time from the first to the last acknowledged write that the cluster lacks. It
// also checks that the leases of its keys exist.
func (d *deployment) lossWindow(acked testproc.Writes) time.Duration {
	resp, err := d.client.Get(d.t.Context(), "/", clientv3.WithPrefix())
	must(d.t, err)

	var newest int64
	for _, kv := range resp.Kvs {
		if newest = max(newest, kv.ModRevision); kv.Lease == 0 {
			continue
		}
		lease, err := d.client.TimeToLive(d.t.Context(), clientv3.LeaseID(kv.Lease))
		must(d.t, err)
		// Read the key again, because its lease may have expired since the first read.
		reread, err := d.client.Get(d.t.Context(), string(kv.Key))
		if must(d.t, err); lease.GrantedTTL == 0 && reread.Count > 0 {
			d.t.Errorf("the lease of %s is missing", kv.Key)
		}
	}

	lost := slices.DeleteFunc(slices.Clone(acked), func(w testproc.Write) bool { return w.Revision <= newest })
	if len(lost) == 0 {
		return 0
	}
	return lost[len(lost)-1].Ended.Sub(lost[0].Ended)
}

// fill writes n random values to at most keys keys, and returns the last revision.
func (d *deployment) fill(prefix string, n, keys, size int) int64 {
	var next atomic.Int64
	var running sync.WaitGroup
	for range 48 {
		running.Go(func() {
			value := make([]byte, size)
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				cryptorand.Read(value)
				for attempt := 0; ; attempt++ {
					_, err := d.client.Put(d.t.Context(), fmt.Sprint(prefix, i%int64(keys)), string(value))
					if err == nil {
						break
					} else if attempt == 100 {
						d.t.Error(err)
						return
					}
					time.Sleep(100 * time.Millisecond) // the members refuse writes while their disks catch up
				}
			}
		})
	}
	running.Wait()

	resp, err := d.client.Get(d.t.Context(), "none")
	must(d.t, err)
	return resp.Header.Revision
}

// The three members restore at the same time, and share this machine with the S3 server. The
// changes are written as fast as possible, so they have fewer entries and segments than an hour has.
func TestSpeed(t *testing.T) {
	needSeaweedFS(t)
	var took [2]time.Duration
	for i, n := range []int{*changes, 10 * *changes} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			d := deploy(t)
			d.fill("/state/", *stateMiB*128, *stateMiB*128, 8<<10)
			d.run("snapshot", "take", "--endpoints", d.AwaitLeader().ClientURL())
			w := d.awaitBackup(d.fill("/changes/", n, 10_000, 256))
			d.destroy()
			took[i] = d.restore()
			t.Logf("%d MiB and %d revisions after the snapshot were restored in %v", *stateMiB, w.Last.Revision-w.Bases[len(w.Bases)-1].Revision, took[i])
		})
	}
	if took[0] > 90*time.Second || took[1] > 11*took[0] {
		t.Errorf("the restores took %v; want at most 90 seconds, and eleven times the first", took)
	}
}
