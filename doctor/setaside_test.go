package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// clusterHost is a host whose peers respond.
type clusterHost struct {
	host
	answers []Answer
}

func (h clusterHost) Answers(context.Context) []Answer { return h.answers }

func intactAnswers() (all []Answer) {
	for _, id := range []string{"1", "2", "3"} {
		m := member(id, "m"+id)
		m.Raft.Ready = true
		m.Raft.Integrity = &conclavepb.IntegrityReport{}
		all = append(all, Answer{Own: id == "2", State: Serves, Member: &m})
	}
	return all
}

// writeOld writes files of 1,500 bytes, and makes everything in root three days old.
func writeOld(t *testing.T, root string, names ...string) {
	t.Helper()
	var err error
	for _, name := range names {
		path := filepath.Join(root, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, 1500), 0o600))
	}
	modTime := time.Now().Add(-73 * time.Hour)
	err = errors.Join(err, filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { return os.Chtimes(path, modTime, modTime) }))
	if err != nil {
		t.Fatal(err)
	}
}

func TestSetAside_listsEachKind(t *testing.T) {
	root := t.TempDir()
	h := clusterHost{host{spaces: []Space{{Flag: "data-dir", Path: root + "/d[1]"}, {Flag: "wal-dir", Path: root + "/w[1]/"}}}, intactAnswers()}
	writeOld(t, root, "d[1]/member/snap/db", "d[1]/member/snap/db.halt", "d[1]/member/snap/db.part", "d[1]/member/snap/db.salvaged.mine", "w[1]/0.wal", "w1.etcd/0.wal")
	if f := setAside(t.Context(), h); f.Note != "" {
		t.Fatalf("files in use, or not of this member, are listed: %s", f.Note)
	}

	files := map[string]string{
		"d[1]/member/snap/db.damaged": asideRepaired, "d[1]/member/snap/db.salvaged": asideScratch,
		"d[1]/member/snap/damaged-values.jsonl": asideValues, "d[1]/member/snap/damaged-values.jsonl.1": asideValues,
	}
	dirs := map[string]string{
		"w[1]/log-damaged": asideRepaired, "d[1]/member.etcd": asideEtcd, "w[1].etcd": asideEtcd,
		"d[1]/before-recover-c1": asideRecovered, "d[1]/before-recover-c1-2": asideRecovered, "w[1].before-recover-c1": asideRecovered,
		"d[1]/member.restore": asideUnfinished, "w[1].restore": asideUnfinished, "d[1]/recover.part": asideUnfinished, "w[1].recover": asideUnfinished,
	}

	var want []string
	for name, advice := range files {
		writeOld(t, root, name)
		want = append(want, root+"/"+name+" (1.5 kB, last written 3 days ago): "+advice)
	}
	for name, advice := range dirs {
		writeOld(t, root, name+"/a", name+"/sub/b")
		want = append(want, root+"/"+name+" (3.0 kB, last written 3 days ago): "+advice)
	}

	f := setAside(t.Context(), h)
	for _, line := range want {
		if !strings.Contains(f.Note, line) {
			t.Errorf("missing: %s", line)
		}
	}
	if strings.Count(f.Note, "\n") != len(want)-1 || strings.Count(f.Note, "safe") != 1 || len(f.Problems) > 0 {
		t.Errorf("got %+v", f)
	}
}

// Nothing may be deleted while a member is down or has damage.
func TestSetAside_keptWhileNeeded(t *testing.T) {
	root := t.TempDir()
	writeOld(t, root, "member/snap/db.damaged", "member/snap/db.salvaged", "member/wal/log-damaged/0.wal", "member.etcd/db", "before-recover-c1/db")

	for name, injectFault := range map[string]func([]Answer){
		"not a member":     func(all []Answer) { all[1].Own = false },
		"stopped":          func(all []Answer) { all[1] = Answer{Own: true, State: Closed} },
		"another repairs":  func(all []Answer) { all[2] = Answer{State: Waits} },
		"not ready":        func(all []Answer) { all[1].Member.Raft.Ready = false },
		"no leader":        func(all []Answer) { all[1].Member.Raft.Leader = "" },
		"corrupt":          func(all []Answer) { all[2].Member.Raft.Corrupt = true },
		"a damaged value":  func(all []Answer) { all[0].Member.Raft.Integrity.DamagedValues = 1 },
		"a value was lost": func(all []Answer) { all[0].Member.Raft.Integrity.LostValues = 1 },
	} {
		h := clusterHost{host{spaces: []Space{{Flag: "data-dir", Path: root}}}, intactAnswers()}
		injectFault(h.answers)
		if note := setAside(t.Context(), h).Note; strings.Count(note, asideInUse) != 5 || strings.Contains(note, "delete") {
			t.Errorf("%s: %s", name, note)
		}
	}

	if f := setAside(t.Context(), host{spaces: []Space{{Flag: "data-dir", Path: root, Err: fs.ErrPermission}}}); f.Unknown == "" {
		t.Errorf("an inaccessible directory: %+v", f)
	}
}
