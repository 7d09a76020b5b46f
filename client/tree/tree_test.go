package tree

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// outline formats entries as name:keys:bytes, with their children in parentheses.
func outline(entries []*Entry) string {
	var parts []string
	for _, e := range entries {
		parts = append(parts, fmt.Sprintf("%s:%d:%d", e.Name, e.Keys, e.Bytes))
		if len(e.Entries) > 0 {
			parts = append(parts, "("+outline(e.Entries)+")")
		}
	}
	return strings.Join(parts, " ")
}

func TestTree_levels(t *testing.T) {
	for _, c := range []struct {
		opts    Options
		want    string
		omitted int64
	}{
		{Options{Depth: 1, Limit: 99}, "/:1:1 /a:1:2 /a-b:1:4 /a/:5:25 b/:1:3", 0},
		{Options{Depth: 2, Limit: 99}, "/:1:1 /a:1:2 /a-b:1:4 /a/:5:25 (/a//x:1:5 /a/b:1:4 /a/b/:2:13) b/:1:3 (b/c:1:3)", 0},
		{Options{Depth: 9, Limit: 4, BySize: true}, "/a/:5:25 (/a/b/:2:13 (/a/b/dd:1:7 /a/b/c:1:6))", 7},
		{Options{Depth: 1, Limit: 2}, "/a-b:1:4 /a/:5:25", 3},
		{Options{Prefix: "b", Depth: 1, Limit: 99}, "b/c:1:3", 0},
		{Options{Prefix: "/a/", Depth: 1, Limit: 99}, "/a/:1:3 /a//x:1:5 /a/b:1:4 /a/b/:2:13", 0},
	} {
		tree := newTree(c.opts)
		for key := range strings.FieldsSeq("/ /a /a-b /a/ /a//x /a/b /a/b/c /a/b/dd b/c") {
			if strings.HasPrefix(key, c.opts.Prefix) {
				tree.add(&mvccpb.KeyValue{Key: []byte(key)})
			}
		}
		tree.link()

		if got := outline(tree.Entries); got != c.want || tree.Omitted != c.omitted {
			t.Errorf("%+v: got %s and %d more, want %s and %d more", c.opts, got, tree.Omitted, c.want, c.omitted)
		}
	}
}

func newTree(opts Options) *Tree {
	tree := &Tree{Entry: Entry{Name: []byte(opts.Prefix)}, opts: opts}
	tree.last = &tree.Entry
	return tree
}

func TestTree_boundedByLimit(t *testing.T) {
	tree := newTree(Options{Depth: 2, Limit: 3})
	for i := range 10000 {
		// Only keys 4999 and 9999 have a value, which makes them the largest.
		tree.add(&mvccpb.KeyValue{Key: fmt.Appendf(nil, "d/%05d", i), Value: make([]byte, i%5000/4999)})
		if len(tree.largest) > 8 {
			t.Fatalf("%d entries are in memory", len(tree.largest))
		}
	}
	tree.link()
	if got := outline(tree.Entries); got != "d/:10000:70002 (d/04999:1:8 d/09999:1:8)" || tree.Omitted != 9998 {
		t.Errorf("got %s and %d more", got, tree.Omitted)
	}
}

type fixture struct {
	*revert.Cluster
	t *testing.T
}

func start(t *testing.T) fixture {
	members := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
		cfg.MaxRequestBytes = 256 << 10
		cfg.AutoCompactionRetention = "1m"
	}})
	cl, err := (&client.Options{Endpoints: members.Endpoints(), Dialer: testcluster.Dialer(t)}).Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return fixture{&revert.Cluster{Client: cl, Timeout: time.Minute}, t}
}

// do writes one revision, and returns it.
func (f fixture) do(op clientv3.Op) int64 {
	resp, err := f.Client.Txn(f.t.Context()).Then(op).Commit()
	if err != nil {
		f.t.Fatal(err)
	}
	return resp.Header.Revision
}

func (f fixture) compact(revision int64) {
	if _, err := f.Client.Compact(f.t.Context(), revision); err != nil {
		f.t.Fatal(err)
	}
}

// measure runs Measure, and calls step with the number of each phase before it starts.
func (f fixture) measure(step func(n int)) (string, error) {
	n := 0
	tree, err := Measure(f.t.Context(), f.Cluster, Options{Prefix: "a/", Depth: 1, Limit: 9, Progress: func(string, int64) func(int64) {
		n++
		step(n)
		return func(int64) {}
	}})
	return fmt.Sprintf("%s, history %d:%d", outline(tree.Entries), tree.HistoryVersions, tree.HistoryBytes), err
}

func (f fixture) expect(want string, step func(n int)) {
	f.t.Helper()
	if got, err := f.measure(step); err != nil || got != want {
		f.t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestMeasure_history(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t)
		idle := func(int) {}
		f.expect(", history 0:0", idle)

		f.do(clientv3.OpPut("a/x", "1"))
		f.do(clientv3.OpPut("a/y", "1234567"))
		second := f.do(clientv3.OpPut("a/x", "22"))
		f.do(clientv3.OpPut("a/x", "333"))
		f.do(clientv3.OpDelete("a/y"))
		last := f.do(clientv3.OpPut("b", "elsewhere"))
		f.expect("a/x:1:6, history 4:22", idle)

		f.compact(second)
		f.expect("a/x:1:6, history 3:18", idle)
		f.compact(second + 1)
		f.expect("a/x:1:6, history 2:13", idle)

		f.compact(last - 1) // keeps the deletion at that revision
		f.expect("a/x:1:6, history 1:3", idle)
		f.compact(last)
		f.expect("a/x:1:6, history 0:0", idle)
	})
}

func TestMeasure_concurrentChanges(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t)
		f.do(clientv3.OpPut("a/x", "1"))
		f.expect("a/x:1:4, history 0:0", func(int) { f.do(clientv3.OpPut("a/x", "22")) })
		for compactPhase := 1; compactPhase <= 4; compactPhase++ { // after a compaction, the first step only finds its revision
			f.expect("a/x:1:6, history 0:0", func(n int) {
				if n == compactPhase {
					f.compact(f.do(clientv3.OpPut("a/x", "333")))
				}
			})
		}
		if _, err := f.measure(func(int) { f.compact(f.do(clientv3.OpPut("a/x", "1"))) }); !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("with constant compactions: %v", err)
		}
	})
}

// An automatic compaction does not cancel the watch of a quiet prefix, so only the scan notices it.
func TestMeasure_automaticCompaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t)
		f.do(clientv3.OpPut("a/x", "1"))
		f.compact(f.do(clientv3.OpPut("b", "1")))
		f.do(clientv3.OpPut("b", "2"))
		f.expect("a/x:1:4, history 0:0", func(n int) {
			if n == 2 {
				time.Sleep(3 * time.Minute)
			}
		})
	})
}

// The last revision arrives in several messages.
func TestMeasure_largeRevision(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t)
		const keys, size = 12, 100_000
		for i := range keys {
			f.do(clientv3.OpPut(fmt.Sprintf("a/%0*d", size-2, i), ""))
		}
		f.do(clientv3.OpDelete("a/", clientv3.WithPrefix()))
		f.expect(fmt.Sprintf(", history %d:%d", 2*keys, 2*keys*size), func(int) {})
	})
}
