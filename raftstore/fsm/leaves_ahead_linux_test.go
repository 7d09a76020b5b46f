package fsm

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// scatteredKeys is how many keys each namespace of openScattered has.
const scatteredKeys = 100

// openScattered returns a Machine whose keys were written to 20 namespaces in turn. Their values are only
// in the file.
func openScattered(t *testing.T) *Machine {
	t.Helper()
	m, err := Open(Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 2 * largeQuota, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeMachine(t, m) })
	m.Configure(1, 1, members(1))
	for i := range uint64(20 * scatteredKeys) {
		m.Command(i+2, 2, 0, entryOf(t, 2, i, KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "/%02d/%03d", i%20, i/20), Value: make([]byte, 5000)}))
	}
	m.Publish()
	commit(t, m)
	return m
}

// A list does not wait for the disk at each record.
func TestMachine_listReadsAhead(t *testing.T) {
	m := openScattered(t)
	singly := countMajorFaults(t, m, func() (err error) {
		for i := 0; i < scatteredKeys && err == nil; i++ {
			_, err = m.View().KV.Range(&pb.RangeRequest{Key: fmt.Appendf(nil, "/07/%03d", i)})
		}
		return err
	})
	if singly < scatteredKeys {
		testkit.SkipHost(t, "the temporary directory keeps files in memory: %d waits for the disk", singly)
	}

	waits := countMajorFaults(t, m, func() error {
		resp, err := m.View().KV.Range(&pb.RangeRequest{Key: []byte("/07/"), RangeEnd: []byte("/070")})
		if len(resp.GetKvs()) != scatteredKeys {
			t.Errorf("%d keys", len(resp.GetKvs()))
		}
		return err
	})
	if waits > singly/4 {
		t.Errorf("%d waits for the disk, and %d for the same keys one at a time", waits, singly)
	}
}
