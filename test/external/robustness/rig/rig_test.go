//go:build linux

package rig

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	faults  = flag.String("faults", "partition-one-way,install", "the faults to inject, separated by commas, or all")
	seed    = flag.Uint64("seed", 1, "the first seed; it also determines the number of members")
	control = flag.Bool("etcd", false, "also inject the faults into bin/interop/etcd")
	repeat  = flag.Int("repeat", 1, "how many seeds each fault gets")
)

func selected(t *testing.T) []Fault {
	if *faults == "all" {
		return Faults
	}
	var list []Fault
	for name := range strings.SplitSeq(*faults, ",") {
		f, ok := FaultNamed(name)
		if !ok {
			t.Fatalf("there is no fault %q", name)
		}
		list = append(list, f)
	}
	return list
}

func TestInject(t *testing.T) {
	Build(t, selected(t)...)
	injectEach(t, "")
}

func TestInject_etcd(t *testing.T) {
	if !*control {
		testkit.SkipForSuite(t, "rig", "the control needs -etcd")
	}
	injectEach(t, testproc.Tool(t, "etcd"))
}

func injectEach(t *testing.T, etcd string) {
	for _, f := range selected(t) {
		for n := range uint64(*repeat) {
			o := Options{Members: max(f.MinMembers, []int{1, 3, 5}[(*seed+n)%3]), Seed: *seed + n, Fault: f, Etcd: etcd}
			if etcd == "" || f.OnEtcd {
				t.Run(fmt.Sprintf("%s/seed=%d,members=%d", f.Name, o.Seed, o.Members), func(t *testing.T) {
					t.Parallel()
					inject(t, o)
				})
			}
		}
	}
}

// inject checks what callers rely on: every endpoint works after the fault, and the kept logs have
// every acknowledged write.
func inject(t *testing.T, o Options) {
	began := time.Now()
	c := Start(t, o)
	started := time.Now()

	var clients []*clientv3.Client
	var writers []testproc.Writer
	for _, endpoint := range c.Endpoints() {
		client := plainClient(t, endpoint)
		clients = append(clients, client)
		writers = append(writers, testproc.Put(client, time.Second))
	}
	ctx := t.Context()
	load := testproc.StartLoad(20*time.Millisecond, writers...)
	defer load.Stop()

	if err := errors.Join(sleep(ctx, 300*time.Millisecond), c.Inject(ctx)); err != nil {
		t.Fatal(err)
	}
	t.Logf("the start took %v, and the fault %v", started.Sub(began).Round(time.Millisecond), time.Since(started).Round(time.Millisecond))
	load.Stop()

	for _, client := range append(clients, c.Client(t, "root", -1)) {
		testkit.UntilNoError(t, time.Minute, "a write after the fault", func() error {
			_, err := testproc.Put(client, time.Second)(ctx, "last")
			return err
		})
	}

	if c.Stop(); o.Etcd != "" {
		return
	}

	var log []byte
	for _, dir := range c.Logs() {
		survey, err := wal.Examine(dir)
		if err != nil {
			t.Fatal(err)
		}
		for index := survey.First; index <= survey.Last; index++ {
			if e := new(raft.Log); survey.GetLog(index, e) == nil {
				log = append(log, e.Data...)
			}
		}
	}

	for _, w := range append(load.Acknowledged(), testproc.Write{Key: "last"}) {
		if !bytes.Contains(log, []byte(w.Key)) {
			t.Fatalf("the logs lack the acknowledged key %s", w.Key)
		}
	}
}

func plainClient(t *testing.T, endpoint string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func TestStart_authenticatesAtRevisionOne(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Members: 1})
	if resp, err := plainClient(t, c.Endpoints()[0]).Get(t.Context(), "key"); err != nil || resp.Header.Revision != 1 {
		t.Errorf("root: %v, %v; want revision 1", resp, err)
	}
	if _, err := c.Client(t, "nobody", 0).Get(t.Context(), "key"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("an unknown user: %v, want %v", err, rpctypes.ErrPermissionDenied)
	}
}

// These members have neither relays nor clocks of their own, so the faults cannot take effect.
func TestFaults_failWithoutEffect(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Members: 3})
	m := c.slots[0]

	for name, try := range map[string]func(context.Context) error{
		"no fault": c.Inject,
		"partition": func(ctx context.Context) error {
			return c.partition(ctx, directionsBetween(c.slots, c.slots), func() error { return nil })
		},
		"clock jump": func(ctx context.Context) error {
			if err := m.addClock(); err != nil {
				t.Fatal(err)
			}
			return m.setClock(ctx, time.Hour)
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if try(ctx) == nil {
			t.Errorf("%s: the injection succeeded although it had no effect", name)
		}
		cancel()
	}

	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	if err := mustKill(m); !errors.Is(err, errExited) {
		t.Errorf("killing a member that has exited: %v, want %v", err, errExited)
	}
	m.down = true
}
