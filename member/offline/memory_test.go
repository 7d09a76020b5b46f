package offline

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// jobBuffers is the memory that any job may take. It is far less than the index of each dataShape.
const jobBuffers = 8 << 20

// exactHeap makes each garbage collection stop the program. Otherwise the garbage that arises during a collection
// counts as live, and there is more of it on a busy machine.
const exactHeap = "gcstoptheworld=1"

type dataShape struct {
	name                       string
	keys, keyLength, revisions int
	lease                      int64
}

// A jobFixture is a running state and a backup of it.
type jobFixture struct {
	*fsm.Machine
	backup string
}

// A job's memory does not grow with the data, unless it loads a second index. Then IndexBytes predicts it.
func TestSideJobs_boundedMemory(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "measures memory, which means nothing under the race detector")
	if os.Getenv("GODEBUG") != exactHeap {
		rerunWithExactHeap(t)
		return
	}

	for _, shape := range []dataShape{
		{name: "long keys", keys: 10_000, keyLength: 2000, revisions: 1},
		{name: "long keys with history", keys: 10_000, keyLength: 2000, revisions: 2},
		{name: "leased keys", keys: 10_000, keyLength: 1000, revisions: 1, lease: 7},
		{name: "much history", keys: 30_000, keyLength: 200, revisions: 12},
	} {
		t.Run(shape.name, func(t *testing.T) { checkJobs(t, shape) })
	}
}

// rerunWithExactHeap runs the test in a new process, because the runtime reads that setting only when it starts.
func rerunWithExactHeap(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "GODEBUG="+exactHeap)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("the test has not passed (%v):\n%s", err, out)
	}
}

func checkJobs(t *testing.T, shape dataShape) {
	f := newJobFixture(t, shape)
	index := f.View().KV.IndexBytes()

	for _, job := range []struct {
		name        string
		run         func(t *testing.T) error
		secondIndex bool
	}{
		{name: "backup", run: func(t *testing.T) error { f.save(t, (*fsm.Backup).MakeBackup); return nil }},
		{name: "verify a backup", run: func(*testing.T) error { return errorOf(VerifySnapshot(f.backup)) }},
		{name: "name a backup", run: f.describe},
		{name: "test restore", run: f.restore, secondIndex: true},
		{name: "scrub", run: func(*testing.T) error { return f.Scrub(func(int) error { return nil }) }},
		{name: "hash the keys", run: func(*testing.T) error { return errorOf(f.HashKV(0)) }},
		{name: "hash the database", run: func(*testing.T) error { return errorOf(f.Hash()) }},
		{name: "save the index", run: func(*testing.T) error { return f.SaveIndex(1, unthrottled) }},
		{name: "snapshot for a client", run: func(t *testing.T) error { f.save(t, (*fsm.Backup).MakePlain); return nil }},
		{name: "send a snapshot", run: func(t *testing.T) error { f.send(t); return nil }},
		{name: "receive a snapshot", run: f.receive, secondIndex: shape.revisions > 2 || shape.lease != 0},
		{name: "defragment", run: f.defragment},
	} {
		t.Run(job.name, func(t *testing.T) {
			limit := int64(jobBuffers)
			if job.secondIndex {
				limit += index
			}

			used := heapGrowth(func() { testkit.Must(t, job.run(t)) })
			t.Logf("%d MiB beside an index of %d MiB", used>>20, index>>20)
			if used > limit {
				t.Errorf("the limit is %d MiB", limit>>20)
			}
		})
	}
}

func unthrottled() error { return nil }

func errorOf[T any](_ T, err error) error { return err }

// heapGrowth returns by how much the live heap grew at most during a job.
func heapGrowth(job func()) (peak int64) {
	live := func() int64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	defer debug.SetGCPercent(debug.SetGCPercent(10)) // only a collection measures
	runtime.GC()
	runtime.GC() // empties the pools
	before := live()

	var sampler sync.WaitGroup
	defer sampler.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	sampler.Go(func() {
		for range wait.Every(ctx, time.Millisecond) {
			peak = max(peak, live()-before)
		}
	})

	job()
	stop()
	sampler.Wait()
	return max(peak, live()-before)
}

func newJobFixture(t *testing.T, shape dataShape) jobFixture {
	smallest := func(ample int64) int64 { return ample / 16 }
	m, err := fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 256 << 20, Checksums: true, Scale: smallest})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, m.Close()) })
	m.Configure(1, 1, members(1))
	m.Publish()

	apply := func(entry []byte, err error) {
		testkit.Must(t, err)
		m.Command(m.Applied()+1, 1, 0, entry)
		m.Publish()
		m.Hub().Route()
		testkit.Must(t, m.CommitDue())
	}
	if shape.lease != 0 {
		apply(fsm.AppendRequest(fsm.AppendHeader(nil, 1, 0), fsm.KindLeaseGrant, fsm.ByMember, &pb.LeaseGrantRequest{ID: shape.lease, TTL: 60}))
	}
	const batch = 100
	for first := 0; first < shape.keys*shape.revisions; first += batch {
		txn := &pb.TxnRequest{}
		for i := first; i < first+batch; i++ {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%-*d", shape.keyLength, i%shape.keys), Value: []byte("value"), Lease: shape.lease}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		apply(fsm.AppendRequest(fsm.AppendHeader(nil, 1, 0), fsm.KindTxn, fsm.ByMember, txn))
	}
	testkit.Must(t, m.Commit())
	if got := m.View().KV.Len(); got != shape.keys {
		t.Fatalf("%d keys were written, want %d", got, shape.keys)
	}

	f := jobFixture{Machine: m}
	f.backup = f.save(t, (*fsm.Backup).MakeBackup)
	return f
}

// save writes a snapshot file with its checksum.
func (f jobFixture) save(t *testing.T, form func(*fsm.Backup, func() error) error) (path string) {
	b, err := f.Backup()
	testkit.Must(t, err)
	defer b.Close()
	testkit.Must(t, form(b, unthrottled))

	file, err := os.Create(filepath.Join(t.TempDir(), "snapshot"))
	testkit.Must(t, err)
	defer file.Close()
	sum := sha256.New()
	testkit.Must(t, errorOf(io.Copy(io.MultiWriter(file, sum), b)))
	testkit.Must(t, errorOf(file.Write(sum.Sum(nil))))
	return file.Name()
}

func (f jobFixture) describe(*testing.T) error {
	return errors.Join(errorOf(fsm.Inspect(f.backup)), errorOf(fsm.Incomplete(f.backup)))
}

func (f jobFixture) restore(t *testing.T) error {
	state := filepath.Join(t.TempDir(), "db")
	if _, err := Restore(RestoreOptions{Snapshot: f.backup, State: state, Log: t.TempDir(), Members: members(1)}); err != nil {
		return err
	}
	return errorOf(HashSnapshot(state, 0))
}

// send writes a snapshot for another member.
func (f jobFixture) send(t *testing.T) (path string) {
	s, err := f.Snapshot()
	testkit.Must(t, err)
	defer s.Close()

	file, err := os.Create(filepath.Join(t.TempDir(), "received"))
	testkit.Must(t, err)
	defer file.Close()
	testkit.Must(t, errorOf(s.WriteTo(file)))
	return file.Name()
}

func (f jobFixture) receive(t *testing.T) error {
	prepared, err := f.Prepare(f.send(t))
	if err != nil {
		return err
	}
	return prepared.Close()
}

func (f jobFixture) defragment(t *testing.T) error {
	d, err := f.Defragment()
	for more := true; more && err == nil; {
		_, more, err = d.Step()
	}
	testkit.Must(t, err)

	old, err := d.Finish()
	testkit.Must(t, err)
	return old.Close()
}
