package fsm

import (
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// With little memory, a commit is due earlier, and writes all changes in several transactions.
func TestMachine_scaledCommits(t *testing.T) {
	for _, tt := range []struct {
		scale        func(int64) int64
		due          bool
		transactions uint64
	}{
		{nil, false, 1},
		{func(unscaled int64) int64 { return unscaled / 64 }, true, 4},
	} {
		m, err := Open(Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 64 << 20, Scale: tt.scale})
		if err != nil {
			t.Fatal(err)
		}
		m.Configure(1, 1, members(1))
		m.Publish()
		commit(t, m)

		<-applyInBackground(t, m, 10, 256<<10)
		_, commitDue := m.Pending()
		before := m.file.Load().txn
		commit(t, m)

		if n := m.file.Load().txn - before; n != tt.transactions || commitDue != tt.due {
			t.Errorf("%d transactions and due %v, want %d and %v", n, commitDue, tt.transactions, tt.due)
		}
		if index, _ := m.Synced().Position(); index != m.Applied() || m.Backlog() != 0 {
			t.Errorf("synced to %d of %d, and %d bytes wait", index, m.Applied(), m.Backlog())
		}
		closeMachine(t, m)
	}
}

// A replay must not collect the records of many entries for one transaction.
func TestMachine_commitsLargeBatchesBetweenEntries(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	m.maxTxBytes = 4 * txRecordBytes

	m.Configure(1, 1, members(1))
	for index := uint64(2); index <= 11; index++ {
		m.Command(index, 2, 0, entryOf(t, 2, index, KindPut, &pb.PutRequest{Key: []byte("k")}))
	}
	m.Publish()

	if index, _ := m.Synced().Position(); index != 9 || m.Applied() != 11 {
		t.Errorf("synced to %d of %d, want 9 of 11", index, m.Applied())
	}
}
