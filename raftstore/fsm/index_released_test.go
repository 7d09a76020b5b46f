package fsm

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// releasedDriver deletes a key and its history with the released package.
const releasedDriver = `package fsm

import (
	"fmt"
	"os"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestWriteOn(t *testing.T) {
	m := openMachine(t, os.Getenv("STATE"))
	at := m.Applied()
	apply := func(parts ...any) {
		at++
		m.Command(at, 2, entryOf(t, 2, at, parts...))
		m.Publish()
	}
	apply(KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("key-3")})
	apply(KindPut, &pb.PutRequest{Key: []byte("released"), Value: []byte("value")})
	apply(KindCompact, &pb.CompactionRequest{Revision: m.View().KV.Rev()})
	for m.Prune() {
	}
	if err := m.Commit(); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("DEFRAGMENT") != "" {
		mustDefragment(t, m, func() {})
	}
	h, err := m.HashKV(0)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(os.Getenv("STATE")+".hash", []byte(fmt.Sprint(h.Sum, h.Revision, h.CompactRev)), 0o600); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("CRASH") != "" {
		os.Exit(0)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}
`

// After a downgrade, 0.1.0 keeps writing without updating the index, which it does not know. The current
// version detects the stale index and reads the whole state, also after it has saved a new index.
func TestSaveIndex_released(t *testing.T) {
	testkit.SkipUnlessLong(t)
	released.First.SkipUnlessSelected(t)
	t.Parallel()

	program := released.First.TestBinary(t, "raftstore/fsm", map[string]string{"write_on_test.go": releasedDriver})
	x := newIndexed(t)
	for _, envVar := range []string{"CRASH=1", "", "DEFRAGMENT=1"} {
		if n := x.reopenAfterRelease(program, envVar); n < 50 {
			t.Errorf("%q: only %d records were read", envVar, n)
		}

		x.at = x.m.Applied()
		x.write(200)
		x.save()
		x.write(10)
		x.close()
		if n := x.reopenAndCount(); n > fewRecords {
			t.Errorf("%q: %d records were read with a new index", envVar, n)
		}
	}
}

// indexDriver starts from the saved index with the released package, writes, and saves its own.
const indexDriver = `package fsm

import (
	"fmt"
	"os"
	"testing"
)

func TestWriteOn(t *testing.T) {
	x := &indexed{t: t, path: os.Getenv("STATE")}
	if n := x.reopenAndCount(); n > fewRecords {
		t.Errorf("the saved index was not used: %d records were read", n)
	}
	x.m = openMachine(t, x.path)
	x.at = x.m.Applied()
	x.write(200)
	x.save()
	x.write(10)
	h, err := x.m.HashKV(0)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(x.path+".hash", []byte(fmt.Sprint(h.Sum, h.Revision, h.CompactRev)), 0o600); err != nil {
		t.Fatal(err)
	}
	x.close()
}
`

// A release and the current version each start from the index that the other saved.
func TestSaveIndex_sharedWithReleases(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	for _, r := range released.All[1:] { // 0.1.0 saves no index
		t.Run(r.Version, func(t *testing.T) { sharesIndex(t, r) })
	}
}

func sharesIndex(t *testing.T, r released.Release) {
	r.SkipUnlessSelected(t)
	driver := indexDriver
	if r.Level < 9 { // up to 0.5.0, the helper has another name
		driver = strings.Replace(driver, "reopenAndCount", "loads", 1)
	}

	program := r.TestBinary(t, "raftstore/fsm", map[string]string{"write_on_test.go": driver})
	x := newIndexed(t)
	if n := x.reopenAfterRelease(program, ""); n > fewRecords {
		t.Errorf("the release's index was not used: %d records were read", n)
	}
	x.close()
}

// reopenAfterRelease runs a released driver on the state file, with one more environment variable. It then
// opens the file, compares its hash with the driver's, and returns how many records a start reads.
func (x *indexed) reopenAfterRelease(program, variable string) int {
	x.t.Helper()
	cmd := exec.Command(program, "-test.run=^TestWriteOn$")
	cmd.Env = append(os.Environ(), "STATE="+x.path, variable)
	if out, err := cmd.CombinedOutput(); err != nil {
		x.t.Fatalf("the released version: %v\n%s", err, out)
	}

	want, err := os.ReadFile(x.path + ".hash")
	if err != nil {
		x.t.Fatal(err)
	}

	x.want = ""
	read := x.reopenAndCount()
	x.m = openMachine(x.t, x.path)
	h, err := x.m.HashKV(0)
	if got := fmt.Sprint(h.Sum, h.Revision, h.CompactRev); err != nil || got != string(want) {
		x.t.Errorf("%q: the state hashes to %s (%v), and the released version's to %s", variable, got, err, want)
	}
	return read
}
