//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// corruptValue changes a byte of a value in a stopped member's state file. The value gets a valid checksum, as
// after a fault in memory, so only a comparison with other members finds it.
func corruptValue(t *testing.T, m *member) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(m.DataDir, "member", "snap", "db"), 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		k, v := tx.Bucket(kv.BucketKey).Cursor().Last()
		v, err := kv.NewRecordReader(tx, &kv.Decompressor{}).Plain(k, v, nil)
		var rec mvccpb.KeyValue
		if err := errors.Join(err, proto.Unmarshal(v, &rec)); err != nil {
			return err
		}

		w, err := kv.NewRecordWriter(tx, nil)
		if err != nil {
			return err
		}
		rec.Value[0] ^= 1
		changed, err := proto.Marshal(&rec)
		return errors.Join(err, w.Put(slices.Clone(k), changed), w.Flush())
	})

	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// A member with one corrupt byte refuses to start, with etcd's message. With the initial check disabled, the
// corruption is found after a compaction: one alarm is raised for that member, which rejects KV requests while the
// others continue. Rebuilding it as its log advises fixes the cluster.
func TestCorrupt_foundAndRebuilt(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	client := g.Client(g.Members[:2]...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	var lastRev int64
	for i := range 20 {
		resp, err := client.Put(ctx, fmt.Sprintf("k%02d", i), "value")
		if err != nil {
			t.Fatal(err)
		}
		lastRev = resp.Header.Revision
	}

	corrupt := g.Members[2]
	status, err := corrupt.Client().Status(ctx, corrupt.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	id := status.Header.MemberId
	corrupt.AwaitReady()
	corrupt.Proc.Stop()
	corruptValue(t, corrupt)

	if code := corrupt.Launch().AwaitExit(serveTimeout); code != 1 {
		t.Errorf("exit code %d", code)
	}
	if want := fmt.Sprintf("%016x found data inconsistency with peers", id); !strings.Contains(corrupt.Proc.Output(), want) {
		t.Errorf("the member did not log %q", want)
	}

	for _, m := range g.Members[:2] { // either may lead, so both check frequently
		m.Proc.Stop()
	}
	g.Launch("--feature-gates", "InitialCorruptCheck=false", "--compact-hash-check-time", "200ms")
	g.AwaitReady()
	if _, err := client.Compact(ctx, lastRev); err != nil {
		t.Fatal(err)
	}
	testkit.UntilNoError(t, serveTimeout, "the alarm", func() error {
		resp, err := client.AlarmList(ctx)
		if err != nil {
			return err
		}
		if len(resp.Alarms) != 1 || resp.Alarms[0].MemberID != id || resp.Alarms[0].Alarm != pb.AlarmType_CORRUPT {
			return fmt.Errorf("alarms %v", resp.Alarms)
		}
		return nil
	})

	corruptClient := corrupt.Client()
	testkit.UntilNoError(t, serveTimeout, "the damaged member to refuse", func() error {
		_, err := corruptClient.Get(ctx, "k01")
		if _, putErr := corruptClient.Put(ctx, "k", "v"); !errors.Is(err, rpctypes.ErrCorrupt) || !errors.Is(putErr, rpctypes.ErrCorrupt) {
			return fmt.Errorf("get: %w, put: %w", err, putErr)
		}
		return nil
	})
	corrupt.Proc.AwaitOutput(serveTimeout, "conclave member readmit "+strconv.FormatUint(id, 16))
	if _, err := client.Put(ctx, "goes", "on"); err != nil {
		t.Errorf("put to the others: %v", err)
	}

	testkit.UntilNoError(t, serveTimeout, "the removal", func() error { // not before the connections are five seconds old
		_, err := client.MemberRemove(ctx, id)
		return err
	})
	testkit.UntilNoError(t, serveTimeout, "the alarm to clear", func() error {
		resp, err := client.AlarmList(ctx)
		if err == nil && len(resp.Alarms) > 0 {
			err = fmt.Errorf("alarms %v", resp.Alarms)
		}
		return err
	})

	corrupt.Proc.AwaitExit(serveTimeout)
	corrupt.DataDir = filepath.Join(corrupt.Home, "another")
	if _, err := client.MemberAdd(ctx, []string{corrupt.PeerURL()}); err != nil {
		t.Fatal(err)
	}
	corrupt.Launch("--initial-cluster-state", "existing")
	corrupt.AwaitReady()
	wantEqualHashes(ctx, t, g)
}

// wantEqualHashes compares the hashes of all members.
func wantEqualHashes(ctx context.Context, t *testing.T, g *group) {
	t.Helper()
	sums := map[uint32]bool{}
	first, err := g.Members[0].Client().Get(ctx, "nothing")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range g.Members {
		m.AwaitReady()
		h, err := m.Client().HashKV(ctx, m.ClientURL(), first.Header.Revision)
		if err != nil {
			t.Fatal(err)
		}
		sums[h.Hash] = true
	}
	if len(sums) != 1 {
		t.Errorf("hashes %v", sums)
	}
}
