package member

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func awaitChecksums(t testing.TB, all ...*fixture) {
	t.Helper()
	for _, f := range all {
		testkit.Until(t, "checksums", f.machine.Checksummed)
	}
}

// newLegacyFixtures is newFixtures with state files that have no checksums.
func newLegacyFixtures(t *testing.T, n int) []*fixture {
	t.Helper()
	all := newFixtures(t, n)
	for _, f := range all {
		discardFile(t, f)
		reopen(t, f)
	}
	return all
}

// discardFile closes and removes the state file of a member that has not begun.
func discardFile(t testing.TB, f *fixture) {
	t.Helper()
	if err := errors.Join(f.machine.Close(), os.Remove(filepath.Join(f.dir, "db"))); err != nil {
		t.Fatal(err)
	}
}

// noDiskSpace keeps a member from converting its file.
func noDiskSpace(string) (int64, error) { return 0, nil }

func anyChecksummed(all []*fixture) bool {
	return slices.ContainsFunc(all, func(f *fixture) bool { return f.machine.Checksummed() })
}

// A member without disk space waits and logs why. The others convert, and so does a learner that is added
// later.
func TestConvert_waitsForDiskSpace(t *testing.T) {
	parallelUnlessShort(t)
	all := newLegacyFixtures(t, 3)
	var free atomic.Int64
	var log testkit.Buffer
	full := all[2]
	full.diskFree, full.cfg.Log = func(string) (int64, error) { return free.Load(), nil }, zerolog.New(&log)
	for _, f := range all {
		f.start(t)
	}

	awaitChecksums(t, all[:2]...)
	testkit.Until(t, "the reason", func() bool { return strings.Contains(log.String(), "not enough free disk space") })
	if full.machine.Checksummed() {
		t.Fatal("converted without enough disk space")
	}

	free.Store(1 << 30)
	awaitChecksums(t, full, addMember(t, all[0], true))
}

// No member converts while a voter differs. They do once it is removed.
func TestConvert_mismatchNeedsAnOperator(t *testing.T) {
	parallelUnlessShort(t)
	// An attempt that began before the removal waits for the removed member until the request timeout.
	all, bad := damagedCluster(t, func(f *fixture) { f.diskFree, f.cfg.RequestTimeout = nil, 7*time.Second })
	awaitCorruptAlarm(t, all, bad)
	if anyChecksummed(all) {
		t.Fatal("a member converted")
	}
	testkit.Until(t, "the removal", func() bool {
		_, err := all[0].MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: bad.ID()})
		return err == nil
	})
	awaitChecksums(t, all[0], all[2])
}

// The comparison covers the state besides keys. Without a majority the alarm names no member.
func TestConvert_mismatchWithoutMajority(t *testing.T) {
	all := newLegacyFixtures(t, 2)
	var log testkit.Buffer
	for i, f := range all {
		f.cfg.Log = zerolog.New(&log)
		editFile(t, f, func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("lease")).Put([]byte("\x00\x00\x00\x00\x00\x00\x00\x01"), []byte{0x08, 1, 0x10, byte(100 + i)}) // ID, TTL
		})
		f.start(t)
	}

	testkit.Until(t, "the alarm", func() bool { _, raised := all[0].View().Alarms.Get(pb.AlarmType_CORRUPT, 0); return raised })
	if anyChecksummed(all) || all[0].Corrupt() || all[1].Corrupt() || !strings.Contains(log.String(), `"buckets":["lease"]`) {
		t.Errorf("checksummed: %v; alarms: %v\n%s", anyChecksummed(all), all[0].View().Alarms.All(), &log)
	}
}

// editFile changes the state file of a member that has not begun.
func editFile(t *testing.T, f *fixture, edit func(*bbolt.Tx) error) {
	t.Helper()
	path := filepath.Join(f.dir, "db")
	if err := f.machine.Close(); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(edit); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	reopen(t, f)
}

// Two members without checksums that share the same damage do not outvote the one whose checksums verify.
func TestCorruption_evidenceBeatsMajority(t *testing.T) {
	parallelUnlessShort(t)
	all := newLegacyFixtures(t, 3)
	good := all[0]
	for _, f := range all {
		if err := f.machine.Close(); err != nil {
			t.Fatal(err)
		}
		prefill(t, f, f == good)
		if f != good {
			damageFile(t, filepath.Join(f.dir, "db"), "k3")
		}

		reopen(t, f)
		f.diskFree = noDiskSpace
		f.cfg.CorruptCheckTime = 20 * time.Millisecond
		f.start(t)
	}

	testkit.Until(t, "the alarms", func() bool { return good.Damaged() || (all[1].Damaged() && all[2].Damaged()) })
	if good.Damaged() {
		t.Error("the intact member was marked as damaged")
	}
}
