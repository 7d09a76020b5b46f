//go:build interop

package cluster_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// toolset is a program and its tools.
type toolset struct {
	server        string
	save, restore []string // command prefixes
}

func toolsets(t *testing.T) (ours, theirs toolset) {
	etcdctl := toolPath(t, "etcdctl")
	etcdutl := toolPath(t, "etcdutl")
	return toolset{conclave, []string{conclave, "snapshot", "save"}, []string{conclave, "snapshot", "restore"}},
		toolset{toolPath(t, "etcd"), []string{etcdctl, "snapshot", "save"}, []string{etcdutl, "snapshot", "restore"}}
}

// groupOf configures members of a program.
func groupOf(t *testing.T, k toolset, n int) *group {
	g := newGroup(t, n, false)
	g.Program = k.server
	return g
}

// keepHistory is the default of etcdutl, and makes conclave restore the same revisions.
const keepHistory = "--bump-revision=0"

// restoreAll creates the data directories of a group from a file.
func restoreAll(g *group, k toolset, file string, more ...string) {
	g.T.Helper()
	var all []string
	for _, m := range g.Members {
		all = append(all, m.Name+"="+m.PeerURL())
	}
	for _, m := range g.Members {
		args := append(append([]string{}, k.restore...), file, "--data-dir", m.DataDir, "--name", m.Name,
			"--initial-cluster", strings.Join(all, ","), "--initial-advertise-peer-urls", m.PeerURL(), "--initial-cluster-token", "after")
		mustRun(g.T, m.Home, append(args, more...)...)
	}
}

// hashAt returns the hash of the history at a revision, which must be equal on all members.
func hashAt(g *group, revision int64) string {
	g.T.Helper()
	var first string
	for i, m := range g.Members {
		client := m.Client()
		if _, err := client.Get(g.T.Context(), "x"); err != nil { // makes the member catch up
			g.T.Fatal(err)
		}
		resp, err := client.HashKV(g.T.Context(), client.Endpoints()[0], revision)
		if err != nil {
			g.T.Fatal(err)
		}

		text := fmt.Sprintf("hash %d at %d, compacted %d", resp.Hash, resp.HashRevision, resp.CompactRevision)
		if i == 0 {
			first = text
		} else if text != first {
			g.T.Errorf("%s: %s, the first member: %s", m.Name, text, first)
		}
	}
	return first
}

func stopAll(g *group) {
	for _, m := range g.Members {
		m.Proc.Stop()
	}
}

// awaitStoredVersion waits until a member has stored the version of its data, which its
// snapshots then have too. etcd stores it some seconds after it serves. Until then
// its status says 3.5.0, which is a guess.
func awaitStoredVersion(m *member) {
	m.Cluster.T.Helper()
	client := m.Client()
	testkit.UntilNoError(m.Cluster.T, serveTimeout, m.Name+" to store the version of its data", func() error {
		status, err := client.Status(m.Cluster.T.Context(), client.Endpoints()[0])
		if err == nil && status.StorageVersion != "3.7.0" {
			err = fmt.Errorf("the storage version is %q", status.StorageVersion)
		}
		return err
	})
}

// fillKeys gives a group a history with deletions and compactions.
func fillKeys(g *group, seed uint64) {
	g.T.Helper()
	client := g.Members[len(g.Members)-1].Client()
	rng := rand.New(rand.NewPCG(seed, 1))
	revision := int64(1)
	for range 150 {
		op, compact := randomRequest(rng, revision)
		perform(g.T, client, op, compact)
		if got, err := client.Get(g.T.Context(), "x"); err == nil {
			revision = got.Header.Revision
		}
	}
	if _, err := client.Put(g.T.Context(), "last", "written"); err != nil {
		g.T.Fatal(err)
	}
}

// grantLeases gives a group three leases: one with two keys, one that had one of these keys
// before, and one that never had a key.
func grantLeases(g *group) {
	g.T.Helper()
	client := g.Members[0].Client()
	for id, ttl := range map[int64]int64{7: 500, 8: 1000, 1<<63 - 1: 3000} {
		if _, err := pb.NewLeaseClient(client.ActiveConnection()).LeaseGrant(g.T.Context(), &pb.LeaseGrantRequest{ID: id, TTL: ttl}); err != nil {
			g.T.Fatal(err)
		}
	}
	for _, put := range []struct {
		key string
		id  clientv3.LeaseID
	}{{"leased/a", 7}, {"leased/b", 8}, {"leased/b", 7}} {
		if _, err := client.Put(g.T.Context(), put.key, "value", clientv3.WithLease(put.id)); err != nil {
			g.T.Fatal(err)
		}
	}
}

// listLeases returns the leases of a group, with the keys attached. Nearly all of their time
// must be left: a new leader of either program may add two seconds.
func listLeases(g *group) string {
	g.T.Helper()
	client := g.Members[len(g.Members)-1].Client()
	list, err := client.Leases(g.T.Context())
	if err != nil {
		g.T.Fatal(err)
	}

	var all []string
	for _, l := range list.Leases {
		ttl, err := client.TimeToLive(g.T.Context(), l.ID, clientv3.WithAttachedKeys())
		if err != nil {
			g.T.Fatal(err)
		}
		if ttl.TTL > ttl.GrantedTTL+2 || ttl.TTL < ttl.GrantedTTL-120 {
			g.T.Errorf("lease %x has %d of %d seconds", ttl.ID, ttl.TTL, ttl.GrantedTTL)
		}
		slices.SortFunc(ttl.Keys, bytes.Compare)
		all = append(all, fmt.Sprintf("%x of %d: %q", ttl.ID, ttl.GrantedTTL, ttl.Keys))
	}

	slices.Sort(all)
	return strings.Join(all, "; ")
}

// etcd's tools restore conclave's snapshots, and vice versa. History and leases are preserved, and keep working.
func TestSnapshot_crossesBothWays(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
	for _, tt := range []struct {
		name             string
		from, to         toolset
		members, restore int
	}{
		{"conclave to etcd, one", ours, theirs, 1, 1},
		{"conclave to etcd, three", ours, theirs, 3, 3},
		{"etcd to conclave, one", theirs, ours, 1, 1},
		{"etcd to conclave, three", theirs, ours, 3, 3},
		{"conclave to conclave, one to three", ours, ours, 1, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			source := groupOf(t, tt.from, tt.members)
			source.Launch()
			source.AwaitReady()
			fillKeys(source, uint64(tt.members))
			grantLeases(source)

			file := filepath.Join(source.Dir, "backup.db")
			last := source.Members[len(source.Members)-1]
			awaitStoredVersion(last)
			out := mustRun(t, source.Dir, append(tt.from.save, file, "--endpoints", last.ClientURL())...)
			if !strings.Contains(out, "Snapshot saved at "+file) || !strings.Contains(out, "Server version 3.7.0") {
				t.Errorf("output of save: %s", out)
			}

			savedHash := hashAt(source, 0)
			leases := listLeases(source)
			if want := `7 of 500: ["leased/a" "leased/b"]; 7fffffffffffffff of 3000: []; 8 of 1000: []`; leases != want {
				t.Errorf("leases %s, want %s", leases, want)
			}

			stopAll(source)
			wantSameStatus(t, file)
			etcdutl := toolPath(t, "etcdutl")
			mustRun(t, source.Dir, "cp", file, file+".copy") // hashkv modifies its file
			offline := strings.ReplaceAll(mustRun(t, source.Dir, etcdutl, "hashkv", file+".copy"), " ", "")
			if !strings.HasPrefix(savedHash, "hash "+strings.Split(offline, ",")[0]+" ") {
				t.Errorf("etcdutl hashkv of the file: %s, the members: %s", offline, savedHash)
			}

			target := groupOf(t, tt.to, tt.restore)
			restoreAll(target, tt.to, file, keepHistory)
			if tt.to.server != conclave {
				mustRun(t, target.Dir, etcdutl, "defrag", "--data-dir", target.Members[0].DataDir)
			}
			target.Launch()
			target.AwaitReady()
			if after := hashAt(target, 0); after != savedHash {
				t.Errorf("restored: %s, saved: %s", after, savedHash)
			}
			if after := listLeases(target); after != leases {
				t.Errorf("leases restored: %s, saved: %s", after, leases)
			}

			client := target.Members[0].Client()
			if got, err := client.Get(t.Context(), "last"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "written" {
				t.Errorf("the last write before the snapshot: %v, %v", got, err)
			}
			if _, err := client.Revoke(t.Context(), 7); err != nil {
				t.Error(err)
			}
			if got, err := client.Get(t.Context(), "leased/", clientv3.WithPrefix()); err != nil || len(got.Kvs) != 0 {
				t.Errorf("after the end of their lease: %v, %v", got, err)
			}
			fillKeys(target, 9)
			hashAt(target, 0)
		})
	}
}

// Save and restore show progress, with bytes and rate, only on a terminal, so that logs get no control characters.
func TestSnapshot_progressOnTerminals(t *testing.T) {
	t.Parallel()
	g := start(t, 1, false)
	if _, err := g.Members[0].Client().Put(t.Context(), "key", strings.Repeat("v", 1<<20)); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(g.Dir, "backup.db")
	for _, tt := range []struct{ verb, command string }{
		{"saving", conclave + " snapshot save " + file + " --endpoints " + g.Members[0].ClientURL()},
		{"restoring", conclave + " snapshot restore " + file + " --data-dir restored"},
	} {
		plain := mustRun(t, g.Dir, "sh", "-c", tt.command)
		if strings.ContainsAny(plain, "\r\x1b") || strings.Contains(plain, tt.verb) {
			t.Errorf("into a pipe: %q", plain)
		}

		if err := os.RemoveAll(filepath.Join(g.Dir, "restored")); err != nil {
			t.Fatal(err)
		}
		terminalOutput := mustRun(t, g.Dir, requireProgram(t, "script"), "-qec", tt.command, "/dev/null")
		if want := regexp.MustCompile(`\r` + tt.verb + ` \[={30}\] 100% \d+\.\d MB of \d+\.\d MB, [\d.]+ [kMG]?B/s`); !want.MatchString(terminalOutput) {
			t.Errorf("on a terminal: %q", terminalOutput)
		}
	}

	// A text that does not fit into a line would be drawn repeatedly.
	endpointFlag := " --endpoints " + g.Members[0].ClientURL()
	terminalOutput := mustRun(t, g.Dir, requireProgram(t, "script"), "-qec", "stty cols 40; "+conclave+" snapshot save "+file+endpointFlag+"; "+conclave+" defrag"+endpointFlag, "/dev/null")
	if !regexp.MustCompile(`\rsaving 100% [^\r]{10,27}\x1b`).MatchString(terminalOutput) || !strings.Contains(terminalOutput, "\rdefragmenting 1 of 1: ") {
		t.Errorf("on a narrow terminal: %q", terminalOutput)
	}
}

// wantSameStatus compares what the two tools say about a file.
func wantSameStatus(t *testing.T, file string) {
	t.Helper()
	etcdutl := toolPath(t, "etcdutl")
	for _, form := range []string{"simple", "table", "json", "fields"} {
		want := mustRun(t, filepath.Dir(file), etcdutl, "snapshot", "status", file, "-w", form)
		if got := mustRun(t, filepath.Dir(file), conclave, "snapshot", "status", file, "-w", form); got != want {
			t.Errorf("conclave says\n%s, etcdutl\n%s", got, want)
		}
	}
}

// sampleSnapshot returns a snapshot of a member with some data, and its hash.
func sampleSnapshot(t *testing.T, k toolset, seed uint64) (file, hash string) {
	t.Helper()
	from := groupOf(t, k, 1)
	from.Launch()
	from.AwaitReady()
	fillKeys(from, seed)
	file = filepath.Join(from.Dir, "backup.db")
	mustRun(t, from.Dir, append(k.save, file, "--endpoints", from.Members[0].ClientURL())...)
	hash = hashAt(from, 0)
	stopAll(from)
	return file, hash
}

// The IDs, the revision and the compaction match a restore by etcdutl, and the later history matches etcd's. The
// same holds when conclave starts in directories that etcdutl restored.
func TestSnapshot_restoresAsEtcdutl(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
	file, _ := sampleSnapshot(t, theirs, 5)
	g := newGroup(t, 3, false)
	mixed := ours
	mixed.restore = theirs.restore

	var responses [3][]string
	for i, k := range []toolset{ours, theirs, mixed} {
		g.Program = k.server
		for _, m := range g.Members {
			m.DataDir = filepath.Join(m.Home, fmt.Sprintf("data%d", i))
		}
		restoreAll(g, k, file, "--bump-revision", "1000000", "--mark-compacted")
		g.Launch()
		g.AwaitReady()
		responses[i] = restoredResponses(g)
		stopAll(g)
	}

	for i := range responses[0] {
		if responses[0][i] != responses[1][i] || responses[2][i] != responses[1][i] {
			t.Errorf("conclave: %s\netcd:     %s\nconclave after etcdutl: %s", responses[0][i], responses[1][i], responses[2][i])
		}
	}
}

// restoredResponses sends a fixed series of requests to a restored group, and returns the responses as text.
func restoredResponses(g *group) (out []string) {
	g.T.Helper()
	record := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	client := g.Members[0].Client()
	list, err := client.MemberList(g.T.Context())
	if err != nil {
		g.T.Fatal(err)
	}
	for _, m := range list.Members {
		record("member %x of %x: %s %v", m.ID, list.Header.ClusterId, m.Name, m.PeerURLs)
	}

	all, err := client.Get(g.T.Context(), "", clientv3.WithPrefix())
	record("all: %v %v", all.Kvs, err)
	revision := all.Header.Revision
	for _, rev := range []int64{revision - 1, revision - 1000000, 5} {
		_, err := client.Get(g.T.Context(), "last", clientv3.WithRev(rev))
		record("at %d: %v", rev, err)
	}

	put, err := client.Put(g.T.Context(), "new", "value")
	if err != nil {
		g.T.Fatal(err)
	}
	record("put at %d, before it %d", put.Header.Revision, revision)
	record("%s", hashAt(g, 0))
	record("%s", hashAt(g, revision))

	if _, err := client.Compact(g.T.Context(), revision+1, clientv3.WithCompactPhysical()); err != nil {
		g.T.Fatal(err)
	}
	record("%s", hashAt(g, 0))
	return out
}
