package datadir

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// unpack writes a file of a stopped etcd 3.7: a member with three writes to two keys, and a
// learner that never started.
func unpack(t *testing.T, name, path string) {
	t.Helper()
	data := testkit.Gunzip(t, filepath.Join("testdata", name))
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
		t.Fatal(err)
	}
}

const etcdLogFile = "0000000000000000-0000000000000000.wal"

// etcdMember returns the data directory of etcd. Its log is in wal, or in the usual place.
func etcdMember(t *testing.T, wal string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	unpack(t, "etcd.db.gz", filepath.Join(dir, "member", "snap", "db"))
	unpack(t, "etcd.wal.gz", filepath.Join(cmp.Or(wal, filepath.Join(dir, "member", "wal")), etcdLogFile))
	return dir
}

// takeOverDir takes over a directory as a start does.
func takeOverDir(t *testing.T, dir, wal string, onStep func(string)) (Identity, error) {
	t.Helper()
	return takeOverDirWith(t, takeover.Step{Action: takeover.Convert}, dir, wal, onStep)
}

// takeOverDirWith is takeOverDir for any decision.
func takeOverDirWith(t *testing.T, step takeover.Step, dir, wal string, onStep func(string)) (Identity, error) {
	t.Helper()
	d, err := Open(dir, wal)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close() //nolint:errcheck // of a test

	d.OnStep = onStep
	decide := func(id Identity, _ bool) (takeover.Step, error) {
		self := id.TakeoverReport()
		step.Members = self.Members
		return step, nil
	}
	if err := d.TakeOver("token", nil, zerolog.Nop(), decide); err != nil {
		return Identity{}, err
	}

	id, ok, err := d.Load()
	if err == nil && !ok {
		err = errors.New("there is no member")
	}
	return id, err
}

// steps returns the steps of a takeover, in order.
func steps(t *testing.T, wal string) (all []string) {
	if _, err := takeOverDir(t, etcdMember(t, wal), wal, func(step string) { all = append(all, step) }); err != nil {
		t.Fatal(err)
	}
	return all
}

// After a crash at any step, the next start has the same result: a complete member, with etcd's
// files beside it.
func TestTakeOver_crashes(t *testing.T) {
	for name, wal := range map[string]func(t *testing.T) string{
		"log inside": func(*testing.T) string { return "" },
		"log apart":  func(t *testing.T) string { return filepath.Join(t.TempDir(), "wal") },
	} {
		all := steps(t, wal(t))
		if len(all) < 4 {
			t.Fatalf("steps %q", all)
		}

		for _, crashAfter := range all {
			t.Run(name+", after "+crashAfter, func(t *testing.T) {
				wal := wal(t)
				dir := etcdMember(t, wal)
				func() {
					defer func() { _ = recover() }()
					_, err := takeOverDir(t, dir, wal, func(step string) {
						if step == crashAfter {
							panic("crash")
						}
					})
					t.Errorf("no crash, %v", err)
				}()
				if crashAfter == "opened" { // and then in the middle of copying
					unpack(t, "etcd.wal.gz", filepath.Join(dir, restoreDir, "snap", "db"))
				}

				id, err := takeOverDir(t, dir, wal, func(string) {})
				if err != nil {
					t.Fatal(err)
				}
				assertConverted(t, dir, wal, id)
			})
		}
	}
}

// A member keeps its own database only if that is the starting state, also after a crash.
func TestTakeOver_adopts(t *testing.T) {
	first, err := takeOverDir(t, etcdMember(t, ""), "", nil)
	if err != nil {
		t.Fatal(err)
	}

	step := takeover.Step{Action: takeover.Adopt, Start: *StartingState(first.Instance)}
	dir := etcdMember(t, "")
	id, err := takeOverDirWith(t, step, dir, "", nil)
	if err != nil || id.Joining || Origin(id.Instance) != Origin(first.Instance) {
		t.Fatalf("with the same database: %+v, %v", id, err)
	}
	assertConverted(t, dir, "", id)

	// With another hash, the member's database is not the starting state, so the member must join without it.
	step.Start.Hash = "0123456789abcdef"
	for _, crashAfter := range steps(t, filepath.Join(t.TempDir(), "wal")) {
		wal := filepath.Join(t.TempDir(), "wal")
		dir := etcdMember(t, wal)
		func() {
			defer func() { _ = recover() }()
			_, err := takeOverDirWith(t, step, dir, wal, func(done string) {
				if done == crashAfter {
					panic("crash")
				}
			})
			t.Errorf("no crash after %s: %v", crashAfter, err)
		}()

		id, err := takeOverDirWith(t, step, dir, wal, nil)
		if err != nil || !id.Joining || id.Added() {
			t.Fatalf("after %s: %+v, %v", crashAfter, id, err)
		}
		if r := id.TakeoverReport(); *r.Start != step.Start || r.Position.Revision != 4 || len(id.Learners) != 1 {
			t.Errorf("after %s: reports %+v", crashAfter, r)
		}

		logs, _ := filepath.Glob(filepath.Join(wal+"*", "*.wal"))
		if len(logs) != 2 || exists(At(dir, wal).StatePath()) || !exists(filepath.Join(dir, "member.etcd", "snap", "db")) {
			t.Errorf("after %s: want etcd's files, a new log and no database; the logs are %q", crashAfter, logs)
		}
	}
}

func TestTakeOver_usualWALDirSpelledOut(t *testing.T) {
	dir := etcdMember(t, "")
	id, err := takeOverDir(t, dir, filepath.Join(dir, "member", "wal")+"/", func(string) {})
	if err != nil || !At(dir, "").HasLog() {
		t.Fatalf("the new log is missing: %v", err)
	}
	assertConverted(t, dir, "", id)
}

// etcd keeps the buckets of a snapshot of conclave.
func TestTakeOver_dropsEarlierCAs(t *testing.T) {
	dir := etcdMember(t, "")
	state := At(dir, "").StatePath()
	db, err := bbolt.Open(state, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket([]byte("conclave_pki_generations"))
		if err != nil {
			return err
		}
		generation, err := proto.Marshal(&conclavepb.Generation{Number: 1})
		return errors.Join(err, bucket.Put([]byte{7: 1}, generation))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	if view, err := fsm.ReadLedger(state); err != nil || view.Trust() == nil {
		t.Fatalf("etcd's database has no CAs: %v", err)
	}

	if _, err := takeOverDir(t, dir, "", nil); err != nil {
		t.Fatal(err)
	}
	if view, err := fsm.ReadLedger(state); err != nil || view.Trust() != nil {
		t.Errorf("the CAs are kept: %v", err)
	}
}

// assertConverted fails unless the directory has the sample's member, and etcd's files.
func assertConverted(t *testing.T, dir, wal string, id Identity) {
	t.Helper()
	if id.MemberID != 0x5acfcab1007cb67b || id.ClusterID != 0x47590d9ca0aed558 || id.Name != "m1" ||
		len(id.Members) != 2 || !slices.Equal(id.Learners, []uint64{0x8a0477df41d689bf}) || !slices.Equal(id.PeerURLs, []string{"http://127.0.0.1:32611"}) {
		t.Errorf("identity %+v", id)
	}

	m, err := fsm.Open(fsm.Options{Path: filepath.Join(dir, "member", "snap", "db"), Quota: 1 << 20, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if v := m.View().KV; v.Rev() != 4 || v.Len() != 2 {
		t.Errorf("revision %d with %d keys", v.Rev(), v.Len())
	}

	log := filepath.Join(dir, "member.etcd", "wal")
	if wal != "" {
		log = wal + ".etcd"
	}
	for _, path := range []string{filepath.Join(dir, "member.etcd", "snap", "db"), filepath.Join(log, etcdLogFile)} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}

	for _, parent := range []string{dir, filepath.Dir(wal)} {
		if left, _ := filepath.Glob(filepath.Join(parent, "*.restore")); len(left) > 0 {
			t.Errorf("left behind: %q", left)
		}
	}
}

// A directory that cannot be taken over stays as it is. The error names it and says what to do.
func TestTakeOver_refusals(t *testing.T) {
	for name, tt := range map[string]struct {
		spoil func(t *testing.T, dir string)
		want  []string
	}{
		"running": {func(t *testing.T, dir string) {
			f, err := os.Open(filepath.Join(dir, "member", "snap", "db"))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { f.Close() })
			if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
				t.Fatal(err)
			}
		}, []string{"etcd is running on this directory", "stop it first"}},
		"taken over before": {func(t *testing.T, dir string) {
			if err := os.Mkdir(filepath.Join(dir, "member.etcd"), 0o700); err != nil {
				t.Fatal(err)
			}
		}, []string{"member.etcd", "move that directory away"}},
		"certificates left behind": {func(t *testing.T, dir string) {
			createAll(t, dir, []string{"pki/mirror.pb"})
			if len(At(dir, "").TakeOverObstacles()) != 1 {
				t.Error("the doctor does not report them")
			}
		}, []string{"pki", "move that directory away"}},
		"log on another file system": {func(t *testing.T, dir string) {
			wal := filepath.Join(dir, "member", "wal")
			if err := errors.Join(os.Rename(wal, wal+".etcd"), os.Symlink("/dev", wal)); err != nil {
				t.Fatal(err)
			}
		}, []string{"link to another file system", "--wal-dir"}},
		"log cut": {func(t *testing.T, dir string) {
			if err := os.Truncate(filepath.Join(dir, "member", "wal", etcdLogFile), 500); err != nil {
				t.Fatal(err)
			}
		}, []string{"damaged or truncated", "start etcd on it once more"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := etcdMember(t, "")
			tt.spoil(t, dir)

			_, err := takeOverDir(t, dir, "", func(string) {})
			if err == nil {
				t.Fatal("taken over")
			}
			for _, want := range append(tt.want, "--data-dir", dir) {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("no %q in: %v", want, err)
				}
			}

			if _, err := os.Stat(filepath.Join(dir, "member", "snap", "db")); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(filepath.Join(dir, restoreDir)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("left behind: %v", err)
			}
		})
	}
}

// A start publishes the flag's URLs only if they differ from the recorded ones.
func TestIdentityOfEtcd_afterMemberUpdate(t *testing.T) {
	const first, updated = "http://first:2380", "http://updated:2380"
	id := bootstrap.MemberID([]string{first}, "token")
	etcd := &offline.Etcd{ID: id, Members: []fsm.Member{{ID: id, PeerURLs: []string{updated}}}}
	for flag, want := range map[string]string{first: first, updated: updated, "http://new:2380": updated} {
		if got := identityOfEtcd(etcd, "token", []string{flag}); got.PeerURLs[0] != want || got.Members[0].PeerURLs[0] != updated {
			t.Errorf("with %s: got %+v", flag, got)
		}
	}
}
