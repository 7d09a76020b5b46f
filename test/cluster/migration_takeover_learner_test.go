package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A single etcd voter can be taken over even if its learner has never started.
func TestTakeOver_beforeTheLearnerStarts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Options{})
		m := c.Members[0]
		for from, to := range map[string]string{
			"etcd.db.gz": "snap/db", "etcd.wal.gz": "wal/0000000000000000-0000000000000000.wal",
		} {
			data := testkit.Gunzip(t, filepath.Join("..", "..", "host", "datadir", "testdata", from))
			path := filepath.Join(m.Dir, "member", to)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
				t.Fatal(err)
			}
		}

		launchAll(m)
		cl := client(t, c.Endpoints()...)
		got, err := cl.Get(t.Context(), "a")
		if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "2" || got.Kvs[0].Version != 2 || got.Header.Revision != 4 {
			t.Errorf("got %v, %v", got, err)
		}

		list, err := cl.MemberList(t.Context())
		if err != nil || len(list.Members) != 2 || list.Header.ClusterId != 0x47590d9ca0aed558 || list.Header.MemberId != 0x5acfcab1007cb67b {
			t.Errorf("members %v, %v", list, err)
		}
		if _, err := cl.Put(t.Context(), "a", "3"); err != nil {
			t.Error(err)
		}
	})
}
