package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/vault"
)

// unusedURL returns a URL at which nothing listens.
func unusedURL(t *testing.T) string {
	t.Helper()
	return "http://" + testkit.Addr(t)
}

// lastOfThree returns the configuration of a member with CAs whose two peers are gone.
func lastOfThree(t *testing.T, wal string) config.Config {
	t.Helper()
	cfg := config.NewConfig()
	cfg.DataDir = filepath.Join(t.TempDir(), "m1")
	cfg.WalDir = wal

	snapshot := filepath.Join(t.TempDir(), "etcd.db")
	own := unusedURL(t)
	unpackSnapshot(t, snapshot)
	r, err := datadir.Restore(datadir.RestoreConfig{
		Snapshot: snapshot, DataDir: cfg.DataDir, WalDir: wal, Name: "m1", Token: "t", PeerURLs: own, SkipHash: true,
		InitialCluster: "m1=" + own + ",m2=" + unusedURL(t) + ",m3=" + unusedURL(t),
	})
	if err != nil {
		t.Fatal(err)
	}

	secret, err := vault.NewSecret(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cas, err := secret.NewGeneration(1, time.Now())
	if err != nil {
		t.Fatal(err)
	}

	raw, err := proto.Marshal(&conclavepb.Mirror{Format: 1, Generation: cas, Member: r.MemberID})
	if err != nil {
		t.Fatal(err)
	}

	cfg.ClusterSecretFile = filepath.Join(t.TempDir(), "secret")
	if err := secret.Write(cfg.ClusterSecretFile); err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(cfg.DataDir, "pki")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "mirror.pb"), raw, 0o600)); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// mirrorOwner returns whose CAs a data directory has.
func mirrorOwner(t *testing.T, dir string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(dir, "pki", "mirror.pb"))
	if err != nil {
		t.Fatal(err)
	}
	var m conclavepb.Mirror
	if err := proto.Unmarshal(raw, &m); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", m.Member)
}

// assertComplete fails unless a directory has a complete member of a cluster of that size, with its
// log and its CAs.
func assertComplete(t *testing.T, dir, wal string, members int) {
	t.Helper()
	r, err := datadir.Inspect(dir, wal)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Troubles) > 0 || len(r.Membership.GetServers()) != members || r.StateIndex == 0 || mirrorOwner(t, dir) != r.MemberId {
		t.Errorf("%s has CAs of %s and %v", dir, mirrorOwner(t, dir), r)
	}
}

// After a crash at any step, the next start and the next Recover find a complete member: the
// old one if the crash came before the deciding step, the new one after it.
func TestRecover_crashes(t *testing.T) {
	var steps []string
	cfg := lastOfThree(t, filepath.Join(t.TempDir(), "wal"))
	if _, err := Recover(t.Context(), cfg, Options{onStep: func(s string) { steps = append(steps, s) }}, zerolog.Nop()); err != nil {
		t.Fatal(err)
	}
	commitStep := slices.Index(steps, "committed")
	if commitStep < 1 || len(steps) < commitStep+6 {
		t.Fatalf("steps %q", steps)
	}

	crash := func(crashAfter, wal string, recoverAgain bool) {
		t.Run(crashAfter, func(t *testing.T) {
			t.Parallel()
			cfg := lastOfThree(t, wal)
			func() {
				defer func() { _ = recover() }()
				_, err := Recover(t.Context(), cfg, Options{onStep: func(step string) {
					if step == crashAfter {
						panic("crash")
					}
				}}, zerolog.Nop())
				t.Errorf("no crash, %v", err)
			}()
			afterCrash(t, cfg, recoverAgain, slices.Index(steps, crashAfter) >= commitStep)
		})
	}

	for i, crashAfter := range steps {
		crash(crashAfter, filepath.Join(t.TempDir(), "wal"), i%2 == 0)
	}
	crash("committed", "", false)
}

// afterCrash runs Recover again, or else resumes as a start would, and checks which member the directory holds.
func afterCrash(t *testing.T, cfg config.Config, recoverAgain, committed bool) {
	if recoverAgain {
		r, err := Recover(t.Context(), cfg, Options{}, zerolog.Nop())
		if committed && start.CauseOf(err) == start.OnlyVoter { // the recovery had finished
			err = nil
		}
		if err != nil || (!committed && r.Finished) {
			t.Fatalf("again: %+v, %v", r, err)
		}
	} else {
		m, err := datadir.Open(cfg.DataDir, cfg.WalDir)
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.ResumeRecovery(zerolog.Nop())
		if err := errors.Join(err, m.Close()); err != nil {
			t.Fatal(err)
		}
	}

	kept, _ := filepath.Glob(filepath.Join(cfg.DataDir, "before-recover-*"))
	if !recoverAgain && !committed {
		assertComplete(t, cfg.DataDir, cfg.WalDir, 3)
		if len(kept) > 0 {
			t.Errorf("kept %q, and nothing has changed", kept)
		}
	} else {
		assertComplete(t, cfg.DataDir, cfg.WalDir, 1)
		if len(kept) != 1 {
			t.Fatalf("kept %q", kept)
		}
		wal := cfg.WalDir
		if wal != "" {
			wal += "." + filepath.Base(kept[0])
		}
		assertComplete(t, kept[0], wal, 3)
	}

	if leftovers, _ := filepath.Glob(filepath.Join(cfg.DataDir, "recover*")); len(leftovers) > 0 {
		t.Errorf("%q is left", leftovers)
	}
}

// Root restores and recovers a member that runs as another user, as under systemd. All files
// then belong to that user.
func TestHandOver_toTheMembersUser(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "only root can give files to another user")
	}

	const user = 12345
	for name, wal := range map[string]string{"oneDirectory": "", "logElsewhere": filepath.Join(t.TempDir(), "wal")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			snapshot := filepath.Join(t.TempDir(), "etcd.db")
			own := unusedURL(t)
			if err := os.Chown(dir, user, user); err != nil {
				t.Fatal(err)
			}

			unpackSnapshot(t, snapshot)
			if _, err := datadir.Restore(datadir.RestoreConfig{
				Snapshot: snapshot, DataDir: dir, WalDir: wal, Name: "m1", Token: "t", PeerURLs: own, SkipHash: true,
				InitialCluster: "m1=" + own + ",m2=" + unusedURL(t) + ",m3=" + unusedURL(t),
			}); err != nil {
				t.Fatal(err)
			}
			assertOwner(t, user, dir, wal)

			cfg := config.NewConfig()
			cfg.DataDir = dir
			cfg.WalDir = wal
			if _, err := Recover(t.Context(), cfg, Options{}, zerolog.Nop()); err != nil {
				t.Fatal(err)
			}
			assertOwner(t, user, dir, wal)
		})
	}
}

// assertOwner checks the owner of all files below some directories.
func assertOwner(t *testing.T, user uint32, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		if dir == "" {
			continue
		}

		if err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := e.Info()
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
				t.Errorf("%s belongs to user %d", path, info.Sys().(*syscall.Stat_t).Uid)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
}

// unpackSnapshot writes the database of a stopped etcd.
func unpackSnapshot(t *testing.T, path string) {
	t.Helper()
	data := testkit.Gunzip(t, filepath.Join("..", "datadir", "testdata", "etcd.db.gz"))
	testkit.Must(t, os.WriteFile(path, data, 0o600))
}
