package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/formation"
)

// The files that a reset moves and leaves, relative to the data directory and to --wal-dir.
var (
	movedData = []string{"member/snap/db", "pki/peer.pem", "formation.json", "member.restore/snap/db"}
	movedLog  = []string{"1.wal", "2.wal", ".log-meta.tmp-1", "log-meta"}
	leftData  = []string{"host.key", "cluster.secret", "membership/m1.json", "backups/1.db", "audit.log", "acme/account.pem"}
	leftLog   = []string{"lost+found/1"}
)

func createAll(t *testing.T, dir string, names []string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func usedDir(t *testing.T) *Dir {
	t.Helper()
	d := At(t.TempDir(), filepath.Join(t.TempDir(), "log[1]"))
	createAll(t, d.Path, movedData)
	createAll(t, d.Path, leftData)
	createAll(t, d.WAL, movedLog)
	createAll(t, d.WAL, leftLog)
	return d
}

func wantReset(t *testing.T, d *Dir, aside string) {
	t.Helper()
	if _, found, err := d.Load(); found || err != nil || d.HasLog() {
		t.Errorf("the directory is not empty: member %t, log %t, error %v", found, d.HasLog(), err)
	}
	for dir, names := range map[string][]string{
		d.Path: leftData, d.WAL: leftLog, filepath.Join(d.Path, aside): movedData, filepath.Join(d.WAL, aside): movedLog,
	} {
		for _, name := range names {
			if !exists(filepath.Join(dir, name)) {
				t.Errorf("%s lacks %s", dir, name)
			}
		}
	}
}

func TestSetAside_keepsEarlierResets(t *testing.T) {
	d := usedDir(t)
	for range 2 {
		createAll(t, d.Path, movedData)
		createAll(t, d.WAL, movedLog)
		if _, err := d.SetAside(); err != nil {
			t.Fatal(err)
		}
		if secondAside, err := d.SetAside(); secondAside != (Aside{}) || err != nil {
			t.Fatalf("an empty directory was moved to %v: %v", secondAside, err)
		}
	}
	// A restore accepts the directories, and its cleanup spares what was set aside.
	if err := errors.Join(d.checkEmpty(), d.abortRestore()); err != nil {
		t.Error(err)
	}
	wantReset(t, d, "before-reset-1")
	wantReset(t, d, "before-reset-2")
}

func TestSetAside_crashes(t *testing.T) {
	for crashAt := range 1 + len(movedData) + len(movedLog) {
		d := usedDir(t)
		steps := 0
		d.OnStep = func(step string) {
			if steps++; steps > crashAt {
				panic(step)
			}
		}

		func() {
			defer func() { t.Log("crashed after:", recover()) }()
			_, err := d.SetAside()
			t.Fatalf("there is no step %d: %v", crashAt, err)
		}()

		if _, _, err := d.Load(); err == nil || d.checkEmpty() == nil {
			t.Error("an unfinished reset is accepted")
		}

		next := At(d.Path, "") // even without --wal-dir
		if err := os.Rename(d.WAL, d.WAL+".unmounted"); err != nil || next.ResumeReset() == nil {
			t.Fatalf("finished without the disk of the log: %v", err)
		}

		if err := errors.Join(os.Rename(d.WAL+".unmounted", d.WAL), next.ResumeReset()); err != nil {
			t.Fatal(err)
		}
		wantReset(t, d, "before-reset-1")
	}
}

func TestLastMember_afterReset(t *testing.T) {
	d := usedDir(t)
	createAll(t, d.Path, []string{"member/identity.json"})
	aside, err := d.SetAside()
	if err != nil {
		t.Fatal(err)
	}
	createAll(t, d.WAL, movedLog) // of the restored member
	from := At(LastMember(d.Path), "")
	from.findLog(Identity{WALDir: d.WAL})
	if got := (Aside{Data: from.Path, Log: from.WAL}); got != aside {
		t.Errorf("got %v, want %v", got, aside)
	}
}

func TestMemberDeleted_withoutBuiltInCA(t *testing.T) {
	d := At(t.TempDir(), "")
	ticket := formation.Record{Ticket: formation.Ticket{Instance: "i"}, Joining: true}
	if err := ticket.Save(d.FormationPath()); err != nil || d.MemberDeleted() {
		t.Fatalf("a standby counts as a deleted member: %v", err)
	}
	if err := d.MarkTicketUsed(); err != nil || !d.MemberDeleted() {
		t.Fatalf("the deleted member is not recognized: %v", err)
	}
}

func TestFinishDeletion_leavesEtcdFiles(t *testing.T) {
	d := At(t.TempDir(), "")
	createAll(t, d.Path, []string{"member.etcd/snap/db", "pki/mirror.pb"})
	if _, err := d.FinishDeletion(); err != nil || d.MemberDeleted() || d.EtcdFiles() == "" {
		t.Fatalf("left %q: %v", d.MemberFiles(), err)
	}
	if err := d.checkEmpty(); err != nil {
		t.Errorf("a restore is refused: %v", err)
	}
	if _, err := d.SetAside(); err != nil || d.EtcdFiles() != "" {
		t.Errorf("a reset left %q: %v", d.MemberFiles(), err)
	}
}
