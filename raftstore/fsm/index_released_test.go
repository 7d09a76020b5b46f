package fsm

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
)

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

// The latest release and the current version each start from the index that the other saved.
func TestSaveIndex_sharedWithRelease(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "it builds the release, which runs without the race detector")
	t.Parallel()
	program := released.Latest.TestBinary(t, "raftstore/fsm", map[string]string{"write_on_test.go": indexDriver})
	x := newIndexed(t)

	cmd := exec.Command(program, "-test.run=^TestWriteOn$")
	cmd.Env = append(os.Environ(), "STATE="+x.path)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the released version: %v\n%s", err, out)
	}
	want, err := os.ReadFile(x.path + ".hash")
	testkit.Must(t, err)

	x.want = ""
	if n := x.reopenAndCount(); n > fewRecords {
		t.Errorf("the release's index was not used: %d records were read", n)
	}

	x.m = openMachine(t, x.path)
	h, err := x.m.HashKV(0)
	if got := fmt.Sprint(h.Sum, h.Revision, h.CompactRev); err != nil || got != string(want) {
		t.Errorf("the state hashes to %s (%v), and the released version's to %s", got, err, want)
	}
	x.close()
}
