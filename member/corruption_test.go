package member

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/corruption"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// damageFile changes one byte of a key's value in a closed state file, as a bad disk may do.
func damageFile(t testing.TB, path, key string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}

	found := false
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("key"))
		c := b.Cursor()
		for k, v := c.Last(); k != nil; k, v = c.Prev() {
			var rec mvccpb.KeyValue
			if err := proto.Unmarshal(v, &rec); err != nil || string(rec.Key) != key || len(rec.Value) == 0 {
				continue
			}

			rec.Value[0] ^= 1
			changed, err := proto.Marshal(&rec)
			found = true
			return errors.Join(err, b.Put(slices.Clone(k), changed))
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil || !found {
		t.Fatalf("key %s found: %v, %v", key, found, err)
	}
}

// damagedCluster starts three members. In one of them a value differs by one byte from the start.
func damagedCluster(t *testing.T, change func(*fixture)) (all []*fixture, bad *fixture) {
	t.Helper()
	all = newLegacyFixtures(t, 3)
	bad = all[1]
	for _, f := range all {
		if err := f.machine.Close(); err != nil {
			t.Fatal(err)
		}
		prefill(t, f, false)
	}
	damageFile(t, filepath.Join(bad.dir, "db"), "k3")

	for _, f := range all {
		reopen(t, f)
		f.diskFree = noDiskSpace // a conversion would find the difference first
		change(f)
		f.start(t)
	}
	return all, bad
}

// reopen opens the closed state file of a member that has not begun.
func reopen(t *testing.T, f *fixture) {
	t.Helper()
	machine, err := fsm.Open(fsm.Options{Path: filepath.Join(f.dir, "db"), Quota: 64 << 20, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })
	f.machine = machine
	machine.SetSink(sink{f.Member})
	f.committer.write = machine.Commit
	f.compactions.machine = machine
}

// prefill writes records into a state file that no member has opened.
func prefill(t *testing.T, f *fixture, checksummed bool) {
	t.Helper()
	if path := filepath.Join(f.dir, "db"); checksummed {
		if err := errors.Join(os.Remove(path), digest.NewFile(path)); err != nil {
			t.Fatal(err)
		}
	}

	db, err := bbolt.Open(filepath.Join(f.dir, "db"), 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		w, err := kv.NewRecordWriter(tx, nil)
		if err != nil {
			return err
		}
		for i := range 10 {
			// etcd's revision key: the main revision, '_', and a sub revision of zero.
			rev := binary.BigEndian.AppendUint64(nil, uint64(i+2))
			rev = append(append(rev, '_'), make([]byte, 8)...)
			v, err := proto.Marshal(&mvccpb.KeyValue{
				Key: fmt.Appendf(nil, "k%d", i), Value: []byte("value"), CreateRevision: int64(i + 2), ModRevision: int64(i + 2), Version: 1,
			})
			if err := errors.Join(err, w.Put(rev, v)); err != nil {
				return err
			}
		}
		return w.Flush()
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// awaitCorruptAlarm waits until each member knows one alarm, CORRUPT of one member.
func awaitCorruptAlarm(t *testing.T, all []*fixture, bad *fixture) {
	t.Helper()
	for _, f := range all {
		testkit.Until(t, "the alarm is known", func() bool { return len(f.View().Alarms.All()) > 0 })
		resp, err := f.Alarm(testContext(t), &pb.AlarmRequest{})
		if err != nil || len(resp.Alarms) != 1 || resp.Alarms[0].MemberID != bad.ID() || resp.Alarms[0].Alarm != pb.AlarmType_CORRUPT {
			t.Fatalf("member %d knows the alarms %v, %v", f.ID(), resp, err)
		}
	}
}

// Members find a wrong byte in a value after the next compaction. The damaged member stops serving and does
// not lead. The others continue. The alarm is cleared when the member is removed.
func TestCorruption_foundAfterCompaction(t *testing.T) {
	parallelUnlessShort(t)
	all, bad := damagedCluster(t, func(f *fixture) {
		f.cfg.CompactHashCheck = true
		f.cfg.CompactHashCheckTime = 50 * time.Millisecond
	})

	good := all[0]
	if _, err := good.Compact(testContext(t), &pb.CompactionRequest{Revision: 6}); err != nil {
		t.Fatal(err)
	}
	awaitCorruptAlarm(t, all, bad)
	if !bad.Damaged() || !bad.Corrupt() || good.Damaged() || good.Corrupt() {
		t.Error("the wrong member is marked as damaged")
	}
	testkit.Until(t, "another member leads", func() bool { l := good.Leader(); return l != 0 && l != bad.ID() })

	if _, err := bad.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, ErrCorruptCluster) {
		t.Errorf("put to the damaged member: %v", err)
	}
	if _, err := good.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
		t.Errorf("put to another one: %v", err)
	}

	testkit.Until(t, "the damaged member is removed", func() bool {
		_, err := good.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: bad.ID()})
		return err == nil
	})
	testkit.Until(t, "its alarm is gone", func() bool { return len(good.View().Alarms.All()) == 0 })
}

// The same with --corrupt-check-time, which needs no compaction.
func TestCorruption_foundPeriodically(t *testing.T) {
	parallelUnlessShort(t)
	all, bad := damagedCluster(t, func(f *fixture) { f.cfg.CorruptCheckTime = 100 * time.Millisecond })
	awaitCorruptAlarm(t, all, bad)

	for _, source := range all[1:] { // only the intact one gives its state to a member that needs a repair
		_, err := raftstore.Fetch(testContext(t), all[0].mesh, source.ID(), 1, filepath.Join(t.TempDir(), "db"))
		if (err != nil) != (source == bad) {
			t.Errorf("copy the state of member %d: %v", source.ID(), err)
		}
	}

	testkit.Until(t, "the damaged member is removed", func() bool {
		_, err := all[0].MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: bad.ID()})
		return err == nil
	})
	testkit.UntilNoError(t, corruption.DefaultCompactedEvery/3, "the end of its alarm", func() error {
		if alarms := all[0].View().Alarms.All(); len(alarms) > 0 {
			return fmt.Errorf("alarms: %v", alarms)
		}
		return nil
	})
}

// A damaged member fails the initial check, before it serves requests. The others pass it.
func TestCheckAtStart_refusesTheOneThatDiffers(t *testing.T) {
	parallelUnlessShort(t)
	all, bad := damagedCluster(t, func(f *fixture) { f.cfg.InitialCorruptCheck = true })
	if _, err := all[0].Put(testContext(t), &pb.PutRequest{Key: []byte("started")}); err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		testkit.Until(t, "all have caught up", func() bool { return f.linearizeWithTimeout(testContext(t)) == nil })
	}

	err := bad.CheckAtStart(testContext(t))
	want := fmt.Sprintf("%016x found data inconsistency with peers", bad.ID())
	if !errors.Is(err, corruption.ErrDiffers) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "member readmit") {
		t.Fatalf("the damaged member: %v", err)
	}
	t.Log(err)

	for _, f := range all {
		if f != bad {
			if err := f.CheckAtStart(testContext(t)); err != nil {
				t.Errorf("member %d: %v", f.ID(), err)
			}
		}
	}
	awaitCorruptAlarm(t, all, bad) // they have reported their findings
}

// A member that has just received its state skips the initial comparison of all data, unless it is marked as
// damaged.
func TestCheckAtStart_notAfterAnInstall(t *testing.T) {
	all, bad := damagedCluster(t, func(f *fixture) { f.cfg.InitialCorruptCheck = true })
	for _, f := range all {
		testkit.Until(t, "all have caught up", func() bool { return f.linearizeWithTimeout(testContext(t)) == nil })
	}

	sink{bad.Member}.Installed(bad.View())
	if err := bad.CheckAtStart(testContext(t)); err != nil {
		t.Errorf("compared all data: %v", err)
	}

	bad.installed.Store(false)
	if err := bad.CheckAtStart(testContext(t)); !errors.Is(err, corruption.ErrDiffers) {
		t.Errorf("ineffective test: nothing differs: %v", err)
	}
}

// Members with equal data raise no alarm, in whatever way they compact and write.
func TestCorruption_noFalseAlarm(t *testing.T) {
	parallelUnlessShort(t)
	all := newFixtures(t, 3)
	for _, f := range all {
		f.cfg.CompactHashCheck = true
		f.cfg.CompactHashCheckTime = 10 * time.Millisecond
		f.cfg.CorruptCheckTime = 10 * time.Millisecond
		f.cfg.InitialCorruptCheck = true
		f.start(t)
	}

	for i := range 400 {
		f := all[i%3]
		resp, err := f.Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%5), Value: fmt.Appendf(nil, "%d", i)})
		if err != nil {
			t.Fatal(err)
		}
		if i%10 == 0 {
			if _, err := f.DeleteRange(testContext(t), &pb.DeleteRangeRequest{Key: []byte("k3")}); err != nil {
				t.Fatal(err)
			}
			if _, err := f.Compact(testContext(t), &pb.CompactionRequest{Revision: resp.Header.Revision}); err != nil {
				t.Fatal(err)
			}
		}
	}

	for _, f := range all {
		if err := f.CheckAtStart(testContext(t)); err != nil {
			t.Error(err)
		}
		if a := f.View().Alarms.All(); len(a) > 0 {
			t.Errorf("member %d has the alarms %v", f.ID(), a)
		}
	}
}

// Hashing for another member leaves processor time for other work, and ends when the caller
// gives up.
func TestChecker_pauses(t *testing.T) {
	f := startCluster(t, 1)[0]
	for i := range 3 {
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: make([]byte, 900<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.machine.Commit(); err != nil {
		t.Fatal(err)
	}

	pauses := 0
	h, err := f.machine.HashKVThrottled(0, func() error { pauses++; return nil })
	want, err2 := f.machine.HashKV(0)
	if err != nil || err2 != nil || h != want || pauses == 0 {
		t.Fatalf("%v %v, %v %v, %d rests", h, err, want, err2, pauses)
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if hashed := f.checker.HashAll(canceled, 0, true); !errors.Is(hashed[0].Err, context.Canceled) {
		t.Errorf("for a caller that is gone: %v", hashed[0].Err)
	}
}
