//go:build interop

package snapshots

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var record = flag.Bool("record", false, "regenerate testdata")

// outputFormats lists the output formats of `etcdutl snapshot status`.
var outputFormats = []string{"simple", "json", "table", "fields"}

// TestRecord_history generates testdata.
func TestRecord_history(t *testing.T) {
	if !*record {
		testkit.SkipManual(t, "make record T=snapshots rewrites testdata")
	}
	for minor, programs := range map[string]string{"3.4": "etcd-3.4", "3.5": "etcd-3.5", "3.6": "etcd-3.6", "3.7": "interop"} {
		t.Run(minor, func(t *testing.T) {
			server := startServer(t, filepath.Join("..", "..", "bin", programs))
			server.write()
			r := server.queryState()
			data := server.save()
			r.Status = status(t, data)
			saveRecording(t, minor, r, data)
		})
	}
}

// server is a real single-member etcd.
type server struct {
	t        *testing.T
	ctx      context.Context
	programs string // directory
	endpoint string
	client   *clientv3.Client
}

func startServer(t *testing.T, programs string) *server {
	t.Helper()
	c := testproc.NewCluster(t, 1)
	m := c.Members[0]
	program, _ := filepath.Abs(filepath.Join(programs, "etcd")) // Stat fails too
	c.Program = program
	m.Name = "old"
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v; fetch it with make record T=snapshots", err)
	}
	m.Launch("--log-level", "error")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return &server{t: t, ctx: ctx, programs: programs, endpoint: m.ClientURL(), client: m.Client()}
}

func (s *server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// queryState queries the server's state.
func (s *server) queryState() (r recording) {
	s.t.Helper()
	st, err := s.client.Status(s.ctx, s.endpoint)
	s.must(err)
	r.Server = st.Version
	r.Revision = st.Header.Revision
	r.Compacted = compactedTo

	for _, revision := range []int64{r.Revision, (r.Revision + r.Compacted) / 2} {
		h, err := s.client.HashKV(s.ctx, s.endpoint, revision)
		s.must(err)
		r.Hashes = append(r.Hashes, hash{revision, h.Hash, h.CompactRevision})
	}

	all, err := s.client.Get(s.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(r.Compacted))
	s.must(err)
	r.AtStart = newKeyValues(all.Kvs)

	watch := s.client.Watch(s.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(r.Compacted+1))
	for len(r.Events) == 0 || r.Events[len(r.Events)-1].Mod < r.Revision {
		got := <-watch
		s.must(got.Err())
		r.Events = append(r.Events, newEvents(got.Events)...)
	}

	leases, err := s.client.Leases(s.ctx)
	s.must(err)
	for _, l := range leases.Leases {
		ttl, err := s.client.TimeToLive(s.ctx, l.ID, clientv3.WithAttachedKeys())
		s.must(err)
		r.Leases = append(r.Leases, newLease(ttl))
	}
	sortLeases(r.Leases)

	users, err := s.client.UserList(s.ctx)
	s.must(err)
	roles, err := s.client.RoleList(s.ctx)
	s.must(err)
	r.Users = users.Users
	r.Roles = roles.Roles
	return r
}

// save saves a snapshot with the etcdctl of the server's version.
func (s *server) save() []byte {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "snapshot.db")
	run(s.t, filepath.Join(s.programs, "etcdctl"), "--endpoints", s.endpoint, "snapshot", "save", path)
	data, err := os.ReadFile(path)
	s.must(err)
	return data
}

// status returns the status of a snapshot, as etcdutl 3.7.3 prints it.
func status(t *testing.T, data []byte) map[string]string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	outputs := map[string]string{}
	for _, format := range outputFormats {
		outputs[format] = run(t, filepath.Join("..", "..", "bin", "interop", "etcdutl"), "snapshot", "status", path, "-w", format)
	}
	return outputs
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	var out, errs bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &errs
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, errs.String())
	}
	return out.String()
}

// saveRecording writes a recording and its snapshot.
func saveRecording(t *testing.T, minor string, r recording, data []byte) {
	t.Helper()
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		t.Fatal(err)
	}

	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(data)

	err = errors.Join(err, w.Close(), os.MkdirAll(testdataDir(minor), 0o755))
	for name, content := range map[string][]byte{"recording.json": append(text, '\n'), "snapshot.db.gz": packed.Bytes()} {
		err = errors.Join(err, os.WriteFile(filepath.Join(testdataDir(minor), name), content, 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("etcd %s: revision %d, compacted to %d, %d bytes, packed %d\n", r.Server, r.Revision, r.Compacted, len(data), packed.Len())
}
