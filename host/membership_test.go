package host

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// memberHost returns a host with a cluster secret, and with a member in its locked data directory.
func memberHost(t *testing.T) *Host {
	t.Helper()
	dir := t.TempDir()
	c := config.NewConfig()
	c.DataDir = filepath.Join(dir, "data")
	c.ClusterSecretFile = filepath.Join(dir, "secret")
	c.HostKeyFile = filepath.Join(dir, "host.key")
	h := &Host{Config: c, UserConfig: c, Log: zerolog.Nop()}
	testkit.Must(t, h.Lock())
	t.Cleanup(func() { _ = h.Dir.Close() })
	h.SetIdentity(datadir.Identity{Format: datadir.Format, Instance: datadir.NewInstance(), ClusterID: 31, MemberID: 1, Incarnation: "i"})
	return h
}

func writeRecord(t *testing.T, path, content string) {
	t.Helper()
	testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
}

func TestMembership_files(t *testing.T) {
	for name, tt := range map[string]struct {
		file, content string
		found, fails  bool
	}{
		"written by 0.3.0":         {file: "a", content: `{"cluster_id":31,"peers":[{"ID":2,"Name":"","PeerURLs":["https://b:2380"]}]}`, found: true},
		"damaged":                  {file: "a", content: `{"cluster_id":3`, fails: true},
		"empty":                    {file: "a", fails: true},
		"another member's":         {file: "b", content: `{"cluster_id":31,"data_dir":"/another"}`},
		"another member's damaged": {file: "b", content: "{"},
	} {
		t.Run(name, func(t *testing.T) {
			h := memberHost(t)
			path := h.MembershipPath(tt.file)
			writeRecord(t, path, tt.content)

			r, err := h.Membership("a")
			if (r != nil) != tt.found || (err != nil) != tt.fails || (err != nil && !strings.Contains(err.Error(), path)) {
				t.Fatalf("got %+v, %v", r, err)
			}
			if r != nil && (r.ClusterID != 31 || r.Path != path || len(r.Peers) != 1 || len(r.Peers[0].PeerURLs) != 1) {
				t.Errorf("got %+v", r)
			}
		})
	}
}

func TestMembership_renamedMember(t *testing.T) {
	h := memberHost(t)
	for _, name := range []string{"old", "new"} {
		testkit.Must(t, h.SaveMembership(h.MembershipPath(name), new(fsm.Members), true))
		if r, err := h.Membership("new"); err != nil || r == nil || r.ClusterID != 31 || r.Path != h.MembershipPath(name) {
			t.Fatalf("saved as %s: got %+v, %v", name, r, err)
		}
	}
	if _, err := os.Stat(h.MembershipPath("old")); !os.IsNotExist(err) {
		t.Errorf("the record under the old name remains: %v", err)
	}
}

func TestMembership_memberInAnotherDirectory(t *testing.T) {
	h := memberHost(t)
	other := memberHost(t)
	testkit.Must(t, other.SaveMembership(h.MembershipPath("a"), new(fsm.Members), true))
	for _, tt := range []struct{ removed, want string }{{"", other.Dir.Path}, {"yesterday", ""}} {
		testkit.Must(t, other.Record(func(id *datadir.Identity) { id.Started, id.Removed = true, tt.removed }))
		if r, err := h.Membership("a"); err != nil || r.Unused != tt.want {
			t.Errorf("removed %q: got %+v, %v", tt.removed, r, err)
		}
	}
}

func storedStarts(t *testing.T, h *Host) string {
	t.Helper()
	id, _, err := h.Dir.Load()
	testkit.Must(t, err)
	return id.Starts
}

func TestRecordStart_keepsTheLatestOnce(t *testing.T) {
	h := memberHost(t)
	var all []string
	for i := range maxStarts + 2 {
		h.StartID = "s" + strconv.Itoa(i)
		for range 2 { // attempts in the same process
			h.addStart()
			h.RecordStart()
		}
		all = append(all, h.StartID)
	}
	if got, want := storedStarts(t, h), strings.Join(all[2:], ","); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRecordStart_keepsDiscoveryIfTheFlagIsForgotten(t *testing.T) {
	h := memberHost(t)
	for i, name := range []string{"peers.test", ""} {
		h.StartID = strconv.Itoa(i)
		h.UserConfig.DiscoveryDNS = name
		h.addStart()
		if h.RecordStart(); h.Recorded().Discovery.Value != "peers.test" {
			t.Errorf("with %q: got %+v", name, h.Recorded().Discovery)
		}
	}
}

func TestRecordRejection(t *testing.T) {
	for rejected, want := range map[string]string{"aa": "aa", "bb": "aa,bb", "cc": "aa,bb,cc", "dd": "aa,bb,cc"} {
		h := memberHost(t)
		testkit.Must(t, h.Record(func(id *datadir.Identity) { id.Starts = "aa,bb,cc" }))
		testkit.Must(t, h.RecordRejection(rejected, nil))
		if got := storedStarts(t, h); got != want {
			t.Errorf("after %s: got %s, want %s", rejected, got, want)
		}
	}
}

func TestInspect_samePath(t *testing.T) {
	for starts, want := range map[uint64]bool{0: true, 19: true, 20: false, 21: false} {
		h := memberHost(t)
		id := h.ID
		id.Name = "a"
		id.Started = true
		id.StartCount = 20
		h.SetIdentity(id)
		testkit.Must(t, h.SaveMembership(h.MembershipPath("a"), new(fsm.Members), true))

		id.StartCount = starts
		h.SetIdentity(id)
		if got := h.Inspect().RolledBack(); got != want {
			t.Errorf("%d starts: got %t", starts, got)
		}
	}
}

// The member has run from /data. A start from another directory that fails must not make /data look out of date.
func TestSaveMembership_anotherDirectory(t *testing.T) {
	for name, tt := range map[string]struct {
		instance, starts    string
		hadLeader, replaces bool
	}{
		"used before, no leader":   {instance: "y", starts: "aa,bb"},
		"used before, with leader": {instance: "y", starts: "aa,bb", hadLeader: true, replaces: true},
		"just restored":            {instance: "y", starts: "aa", replaces: true},
		"moved":                    {instance: "x", starts: "aa,bb,cc", replaces: true},
	} {
		h := memberHost(t)
		id := h.ID
		path := h.MembershipPath("a")
		id.Instance = tt.instance
		id.Starts = tt.starts
		h.SetIdentity(id)
		writeRecord(t, path, `{"cluster_id":31,"data_dir":"/data","instance":"x","start_count":2}`)

		testkit.Must(t, h.SaveMembership(path, new(fsm.Members), tt.hadLeader))
		if m, err := readMembership(path); err != nil || (m.DataDir != "/data") != tt.replaces {
			t.Errorf("%s: got %+v, %v", name, m, err)
		}
	}
}

// A supervisor repeats a refused start. At another address, a start is recorded before the peers are asked.
func TestPrepareResume_oldCopyStaysOld(t *testing.T) {
	h := memberHost(t)
	id := h.ID
	id.Name = "a"
	id.Started = true
	id.Instance = "x"
	id.Incarnation = "i"
	id.StartCount = 1
	id.PeerURLs = []string{"https://127.0.0.1:1"}
	id.ClientURLs = []string{"https://127.0.0.1:2"}
	h.SetIdentity(id)
	writeRecord(t, h.Dir.StatePath(), "state")

	moved, err := config.ParseURLs("https://127.0.0.1:3")
	testkit.Must(t, err)
	h.UserConfig.AdvertisePeerURLs = moved
	writeRecord(t, h.MembershipPath("a"), `{"incarnation":"i","data_dir":"/data","instance":"x","start_count":2}`)

	e, err := h.PrepareResume(t.Context(), func(string) {})
	if err != nil || !strings.Contains(start.Decide(e).Problem.Error(), "out of date") || h.Recorded().StartCount != 1 {
		t.Errorf("step %+v after %d starts: %v", start.Decide(e), h.Recorded().StartCount, err)
	}
}

// A host that has lost its disk and rejoined must not return to a copy of an earlier directory.
func TestInspect_afterRejoining(t *testing.T) {
	h := memberHost(t)
	setInstance := func(instance string) {
		id := h.ID
		id.Name = "a"
		id.Started = true
		id.Joining = true
		id.Instance = instance
		h.SetIdentity(id)
	}

	for _, instance := range []string{"first", "second", "third", "third"} {
		setInstance(instance)
		testkit.Must(t, h.SaveMembership(h.MembershipPath("a"), new(fsm.Members), true))
	}

	for instance, want := range map[string]bool{"first": true, "second": true, "third": false, "newer than the record": false} {
		if setInstance(instance); h.Inspect().RolledBack() != want {
			t.Errorf("%s: got %+v", instance, h.Inspect().Record)
		}
	}
}

func TestMembership_renamedAndMoved(t *testing.T) {
	old := memberHost(t)
	id := old.ID
	id.Started = true
	old.SetIdentity(id)
	path := old.MembershipPath("old")
	testkit.Must(t, old.SaveMembership(path, new(fsm.Members), true))
	before, err := os.ReadFile(path)
	testkit.Must(t, err)

	moved := &Host{Config: old.Config, UserConfig: old.UserConfig, Dir: datadir.At(t.TempDir(), "")}
	id.StartCount++
	moved.SetIdentity(id)
	testkit.Must(t, moved.SaveMembership(moved.MembershipPath("new"), new(fsm.Members), true))
	for _, files := range []int{1, 2} {
		if r, err := old.Membership("old"); err != nil || r == nil || r.DataDir != moved.Dir.Path {
			t.Errorf("with %d files, the old copy finds %+v, %v", files, r, err)
		}
		if all, err := old.RecordFiles("old"); err != nil || len(all) != files {
			t.Errorf("a reset finds %d records, want %d: %v", len(all), files, err)
		}
		writeRecord(t, path, string(before)) // as after a crash before its removal
	}
}
