package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A changed value leaves the structure of a snapshot intact, so only the checksum reveals it.
func TestSnapshotGet_damagedValue(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	endpoint := testcluster.Start(t, 1, testcluster.Options{}).Endpoints()[0]
	file := filepath.Join(t.TempDir(), "backup.db")
	for _, args := range [][]string{{"put", "salary", "EUR 1000"}, {"snapshot", "save", file}} {
		if out, err := runAt(t, endpoint, args...); err != nil {
			t.Fatal(out, err)
		}
	}

	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, bytes.ReplaceAll(content, []byte("EUR 1000"), []byte("EUR 9000")), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{{"snapshot", "get", file, "salary"}, {"snapshot", "diff", file, "--values"}} {
		if out, err := runAt(t, endpoint, args...); err == nil || !strings.Contains(out, "is damaged") {
			t.Errorf("%s: %v: %s", args, err, out)
		}
		if out, _ := runAt(t, endpoint, append(args, "--skip-hash-check")...); !strings.Contains(out, "EUR 9000") {
			t.Errorf("%s --skip-hash-check: %s", args, out)
		}
	}
}
