//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// smallDiskSize is the size of the test's small disk: room for some segments of the log
// and a state file that grows by doubling.
const smallDiskSize = 512 << 20

// Two of three disks fill up. Writes are rejected with etcd's error before space runs out. Reads and deletes still
// work, no member exits, and writes resume automatically once space is freed.
func TestDiskRoot_fullRefusesWritesInTime(t *testing.T) {
	t.Parallel()
	g := startDisks(t, conclave)
	small := g.AwaitLeader()
	second := g.other(small)
	g.diskCommand(small, "space", smallDiskSize)
	g.diskCommand(second, "space", smallDiskSize)

	value := strings.Repeat("x", 1<<20)
	var acked []string
	client := g.client(g.other(small))
	// fill writes 1 MiB values until one is rejected, up to twice the size of the disk.
	fill := func() (refusal error) {
		for len(acked) < 2*smallDiskSize>>20 && refusal == nil {
			key := fmt.Sprintf("full/%04d", len(acked))
			if refusal = put(t, client, key, value); refusal == nil {
				acked = append(acked, key)
			}
		}
		return refusal
	}

	// The first refusal may not last, because truncating the log frees space.
	testkit.UntilNoError(t, 3*time.Minute, "an alarm that etcd's tools show", func() error {
		if refusal := fill(); !errors.Is(refusal, rpctypes.ErrNoSpace) {
			t.Fatalf("after %d MiB: %v, want %v", len(acked), refusal, rpctypes.ErrNoSpace)
		}

		resp, err := client.AlarmList(testContext(t))
		if err == nil && (len(resp.Alarms) != 2 || resp.Alarms[0].Alarm != etcdserverpb.AlarmType_NOSPACE) {
			err = fmt.Errorf("alarms: %v", resp.Alarms)
		}
		return err
	})
	t.Logf("refused after %d MiB", len(acked))

	for _, m := range g.Members {
		if !m.Proc.Running() {
			t.Errorf("%s has exited: %s", m.Name, m.Proc.Cmd.ProcessState)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		resp, err := g.client(m).Get(ctx, "full/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		cancel()
		if err != nil || resp.Count != int64(len(acked)) {
			t.Errorf("%s: %v, %v; %d values were acknowledged", m.Name, resp, err, len(acked))
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := client.Delete(ctx, acked[0]); err != nil {
		t.Errorf("a delete on a full disk: %v", err)
	}

	if diskWarning := regexp.MustCompile(`the disk of \S*` + small.Name + `\S* has \d+ bytes free`); !diskWarning.MatchString(small.Proc.Output()) {
		t.Errorf("%s does not say which disk is full, and how full", small.Name)
	}

	g.diskCommand(small, "space", "off")
	g.diskCommand(second, "space", "off")
	testkit.UntilNoError(t, serveTimeout, "writes to resume after space is freed", func() error {
		return put(t, client, "after", "x")
	})
	wantSameOnDisk(t, g.group)
}

// The leader's disk has no free byte left. It exits while the others accept writes, and catches up later.
func TestDiskRoot_fullMinorityExitsAndReturns(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, false)
	dirs := map[*member]string{}
	for _, m := range g.Members {
		dirs[m] = mountSmallDisk(m, 1024)
	}
	g.Launch()
	g.AwaitReady()
	full := g.AwaitLeader()
	others := g.Others(full)

	filler := leaveFree(t, dirs[full], 0)
	load := g.StartLoad(10*time.Millisecond, others...)
	awaitRefusal(t, full.Proc, "the disk is full")
	load.AwaitWrites(t, serveTimeout, 100)

	testkit.Must(t, os.Remove(filler))
	full.Launch()
	full.AwaitReady()
	load.Stop()

	load.Acknowledged().Verify(t, "the member that was full", full.Client())
	t.Logf("failed writes: %v", load.Failures())
	if err := errors.Join(load.Failures()...); errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("writes were rejected: %v", err)
	}
}

func put(t *testing.T, client *clientv3.Client, key, value string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := client.Put(ctx, key, value)
	return err
}
