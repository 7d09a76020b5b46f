package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// All members have lost different records, and no log has them any more.
func TestMerge_allMembersDamaged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Configure: shortLog, Log: log})

		cli := client(t, c.Members[0].ClientURL)
		const keys = 30
		value := func(i int) string { return strings.Repeat(fmt.Sprintf("%02d", i), 100) }
		for i := range keys {
			for range 4 {
				putThrough(t, cli, fmt.Sprintf("merge/%02d", i), value(i))
			}
		}
		writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })

		c.Stop()
		for i, m := range c.Members {
			data, err := os.ReadFile(databaseOf(m))
			if err != nil {
				t.Fatal(err)
			}
			// Zero every page that contains one key, a different key on each member.
			for key, size := fmt.Appendf(nil, "merge/%02d", 10*i+2), os.Getpagesize(); bytes.Contains(data, key); {
				clear(data[bytes.Index(data, key)/size*size:][:size])
			}
			if err := os.WriteFile(databaseOf(m), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		for _, m := range c.Members {
			m.Launch()
		}
		for _, m := range c.Members {
			m.AwaitReady()
			got, err := client(t, m.ClientURL).Get(testContext(t), "merge/", clientv3.WithPrefix())
			if err != nil || len(got.Kvs) != keys {
				t.Fatalf("%s: %v, %v", m.Name, got, err)
			}
			for i, kv := range got.Kvs {
				if string(kv.Value) != value(i) || kv.Version != 4 {
					t.Errorf("%s has %v", m.Name, kv)
				}
			}
		}

		awaitEqualHistory(t, c)
		if log.Count("repaired damaged data") != 3 || log.Count("repaired damaged data", "intact parts") == 0 {
			t.Error("expected three repairs, and a merge among them")
		}
	})
}
