package cluster_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// nestedPuts returns 64 transactions that each put 64 new keys under a lease.
func nestedPuts(prefix string, lease clientv3.LeaseID) (outer []clientv3.Op) {
	for i := range 64 {
		var inner []clientv3.Op
		for k := range 64 {
			inner = append(inner, clientv3.OpPut(fmt.Sprintf("%s%02d%02d", prefix, i, k), "", clientv3.WithLease(lease)))
		}
		outer = append(outer, clientv3.OpTxn(nil, inner, nil))
	}
	return outer
}

// processCPUTime returns the CPU time of this process. Unlike wall time, it excludes waits for a CPU or a disk.
func processCPUTime(t *testing.T) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// A user who attaches keys to a lease needs permission to write the keys already attached. This is checked once
// for each lease of a transaction, not for each put, because all other requests wait while it is applied. The test
// measures the whole process, so it must not run in parallel.
func TestAuth_manyPutsUnderALargeLease(t *testing.T) {
	testcluster.RealTime(t, "measures how long computation delays a put")

	c := testcluster.Start(t, 1, testcluster.Options{})
	setUpUsersOn(t, c)
	alice := userClient(t, "alice", c.Endpoints()...)
	root := userClient(t, "root", c.Endpoints()...)

	lease, err := alice.Grant(testContext(t), 3600)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		if _, err := root.Txn(testContext(t)).Then(nestedPuts(fmt.Sprintf("a/%d/", i), lease.ID)...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	putThrough(t, root, "other", "")

	txnDone := make(chan error, 1)
	began := time.Now()
	go func() { // the comparison fails, so nothing is written
		_, err := alice.Txn(testContext(t)).If(clientv3.Compare(clientv3.Version("a/none"), ">", 0)).Then(nestedPuts("a/x/", lease.ID)...).Commit()
		txnDone <- err
	}()

	// Measure root's puts until alice's transaction returns.
	maxPutCPU := time.Duration(0)
	for done := false; !done; {
		select {
		case err := <-txnDone:
			t.Logf("the transaction took %v: %v", time.Since(began), err)
			done = true
		default:
		}
		cpuBefore := processCPUTime(t)
		if _, err := root.Put(testContext(t), "other", ""); err != nil {
			t.Errorf("root's put: %v", err)
		}
		maxPutCPU = max(maxPutCPU, processCPUTime(t)-cpuBefore)
	}

	t.Logf("the longest of root's puts took %v of processor time", maxPutCPU)
	if maxPutCPU > time.Second {
		t.Errorf("a put of another client waited for %v of processor time", maxPutCPU)
	}
}
