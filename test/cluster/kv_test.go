package cluster_test

import (
	"fmt"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A write through one member can be read through every other one.
func TestCluster_writeOneReadAll(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		ctx := testContext(t)

		for i, m := range c.Members {
			key := fmt.Sprintf("key-%d", i)
			if _, err := client(t, m.ClientURL).Put(ctx, key, "value"); err != nil {
				t.Fatalf("put through %s: %v", m.Name, err)
			}

			for _, o := range c.Members {
				resp, err := client(t, o.ClientURL).Get(ctx, key)
				if err != nil {
					t.Fatalf("get through %s: %v", o.Name, err)
				}
				if len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != "value" {
					t.Fatalf("%s read %v through %s right after the write", o.Name, resp.Kvs, m.Name)
				}
			}
		}
	})
}
