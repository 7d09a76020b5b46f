package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"filippo.io/age"
)

func newRecipients(t *testing.T) []Recipient {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return []Recipient{key.Recipient()}
}

// A restart does not repeat a recent backup, unless that backup may be of no use.
func TestKeeper_restart(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*testing.T, *Options, *simStore)
		puts   int
	}{
		"nothing changed": {func(*testing.T, *Options, *simStore) {}, 1},
		"new key":         {func(t *testing.T, o *Options, _ *simStore) { o.To = newRecipients(t) }, 2},
		"additional key":  {func(t *testing.T, o *Options, _ *simStore) { o.To = append(o.To, newRecipients(t)...) }, 2},
		"no key":          {func(_ *testing.T, o *Options, _ *simStore) { o.To = nil }, 2},
		"backup is gone":  {func(_ *testing.T, _ *Options, s *simStore) { clear(s.files) }, 2},
	} {
		for _, peersKnow := range []bool{false, true} { // whether other members still know the backup
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					store := &simStore{files: map[Name]string{}}
					o := soleLeader(t, store, incarnationA)
					o.To = newRecipients(t)
					if last := runFor(t, o, time.Minute).Last; peersKnow {
						o.Member.(*permanentLeader).peerNewest = last
					}

					tt.change(t, &o, store)
					s := runFor(t, o, time.Hour)
					if _, stored := store.files[s.Last.Name]; store.puts != tt.puts || !stored {
						t.Errorf("%d backups, want %d; %+v", store.puts, tt.puts, s)
					}
				})
			})
		}
	}
}

// verifyFailingStore is a store that saves a backup and then returns an error, as if reading it back had failed.
type verifyFailingStore struct{ *simStore }

func (s verifyFailingStore) Put(ctx context.Context, name Name, from io.Reader, size int64) error {
	return errors.Join(s.simStore.Put(ctx, name, from, size), errSim)
}

// An object that could not be verified is not a reason to stop retrying or to clear the failure, also
// after a restart. It does not displace a verified backup, and is deleted once there is a newer one.
func TestKeeper_unverifiedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}}
		o := soleLeader(t, store, incarnationA)
		o.Keep = Keep{Days: 7}
		good := runFor(t, o, time.Hour).Last.Name

		o.Store = verifyFailingStore{store}
		for _, d := range []time.Duration{2 * day, time.Hour} {
			if s := runFor(t, o, d); s.Last.Name != good || s.Failure == "" {
				t.Errorf("%+v", s)
			}
		}

		o.Store = store
		s := runFor(t, o, time.Minute)
		if _, kept := store.files[good]; !kept || len(store.files) != 2 || s.Last.Name == good || s.Failure != "" {
			t.Errorf("the store has %v; %+v", store.files, s)
		}
	})
}

// lockedStore cannot delete one object: it refuses, or never responds.
type lockedStore struct {
	*simStore
	name  Name
	hangs bool
}

func (s lockedStore) Delete(ctx context.Context, name Name) error {
	if name != s.name {
		return s.simStore.Delete(ctx, name)
	}
	if s.hangs {
		<-ctx.Done()
	}
	return errSim
}

// An object that cannot be deleted is reported, and stops neither backups nor retention.
func TestKeeper_deleteFails(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store := &simStore{files: map[Name]string{}}
			o := soleLeader(t, store, incarnationA)
			o.Store = lockedStore{store, runFor(t, o, time.Minute).Last.Name, hangs}
			s := runFor(t, o, 4*day)
			if s.RetentionFailure == "" || time.Since(s.Last.At) > o.Every || len(store.files) > 4 {
				t.Errorf("hangs %v: %d backups are left; %+v", hangs, len(store.files), s)
			}
		})
	}
}

// A member that is not the leader reports a destination that it cannot use, until it can.
func TestKeeper_followerTestsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount := filepath.Join(t.TempDir(), "mount")
		o := soleLeader(t, directory{path: mount}, incarnationA)
		o.Member = &follower{}

		k := New(o)
		go k.Run(t.Context())
		synctest.Wait()
		if s := k.Stats(); !strings.Contains(s.Failure, "mount or create") {
			t.Errorf("%+v", s)
		}

		if err := os.Mkdir(mount, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * recheckInterval)
		if entries, err := os.ReadDir(mount); k.Stats().Failure != "" || err != nil || len(entries) > 0 {
			t.Errorf("%+v; the test left %v, %v", k.Stats(), entries, err)
		}
	})
}

func TestOptions_validate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for destination, want := range map[string]string{
		file: "cannot write to", file + "/below": "cannot write to", "exec:upload 'hidden": "not valid shell syntax", "exec:gzip |": "not valid shell syntax",
		"file://" + file + "?shared=true": "not a directory", "file://" + file + "/below?shared=true": "not a directory",
		file + "-new": "", "file://" + file + "-unmounted?shared=true": "", "exec:gzip | cat >" + file + "/never-run": "",
	} {
		store, _, err := OpenStore(destination, "")
		if err != nil {
			t.Fatal(err)
		}

		err = Options{Store: store}.Validate(t.Context())
		wrongMessage := err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden"))
		if (err == nil) != (want == "") || wrongMessage {
			t.Errorf("%s: %v", destination, err)
		}
	}
}

func TestCommand_probe(t *testing.T) {
	for line, ok := range map[string]bool{
		"no-such-program -c | cat": false, "/no/such/program": false, "cat >out": true, "set -e; cat": true,
		"A=b cat": true, "if true; then cat; fi": true, "f () { cat; }; f": true,
	} {
		if err := (command{line}).probe(t.Context(), sample); (err == nil) != ok {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// A backup that fits into the buffer of a pipe counts only if every program succeeded and all of
// it was read.
func TestCommand_smallBackup(t *testing.T) {
	for line, want := range map[string]string{
		"no-such-compressor | cat >/dev/null":        "exit status 127",
		"{ cat; exit 3; } | cat >/dev/null":          "exit status 3",
		"true":                                       "did not read everything",
		"dd bs=100 count=1 >/dev/null 2>&1":          "did not read everything",
		"cat | cat >/dev/null":                       "",
		"false || cat /dev/stdin >/dev/null && true": "",
	} {
		err := command{line}.Put(t.Context(), sample, bytes.NewReader(content(2000)), 2000)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v", line, err)
		}
	}

	done := filepath.Join(t.TempDir(), "done")
	broken := io.MultiReader(bytes.NewReader(content(2000)), iotest.ErrReader(errSim))
	// sed writes the last line to the file done, which it can do only after it has seen the end of its input.
	err := command{"exec sed -n '$w " + done + "'"}.Put(t.Context(), sample, broken, 4000)
	if last, _ := os.ReadFile(done); !errors.Is(err, errSim) || len(last) > 0 {
		t.Errorf("the command saw the end of a snapshot that could not be read: %v", err)
	}
}

// A snapshot that is damaged while it waits for the store is replaced, and never stored.
func TestKeeper_damagedStagedSnapshot(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"flipped":   func(b []byte) []byte { b[0] ^= 1; return b },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &simStore{files: map[Name]string{}, fault: "cuts uploads"}
				o := soleLeader(t, store, incarnationA)
				path := runFor(t, o, time.Minute).Waiting

				good, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				bad := damage(good)
				if err := os.WriteFile(path, bad, 0o600); err != nil {
					t.Fatal(err)
				}

				store.fault = ""
				s := runFor(t, o, 10*time.Minute)
				if got := store.files[s.Last.Name]; store.puts != 1 || got == string(bad) {
					t.Errorf("%d backups, the last is %q; %+v", store.puts, got, s)
				}
			})
		})
	}
}
