package main

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
)

const recordingPath = "../recording.json"

// run returns an error unless each stage has processed all writes.
func TestRun_smallCluster(t *testing.T) {
	dir := t.TempDir()
	var out strings.Builder
	if err := run(t.Context(), []string{"-nodes=1000", "-rounds=2", "-duration=2s", "-dir=" + dir, "-recording=" + recordingPath}, &out); err != nil {
		t.Fatal(err)
	}
	for _, name := range stageNames[:collecting] { // so small a run may need no garbage collection
		_, row, found := strings.Cut(out.String(), fmt.Sprintf("| %-44s |", name))
		if row, _, _ = strings.Cut(row, "\n"); !found || strings.Contains(row, "Inf") {
			t.Errorf("no time for %s:\n%s", name, &out)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files left behind: %v, %v", left, err)
	}
}

// The mix is the one that bench cluster prints.
func TestLoad_matchesModel(t *testing.T) {
	l, err := newLoad(recordingPath, 1000)
	if err != nil {
		t.Fatal(err)
	}

	// Generate the initial objects, and discard them.
	for range l.objects(0) {
	}
	for range 50_000 {
		l.next()
	}

	// Scale from 1,000 to 100,000 nodes.
	writes := 100 * l.rate
	bytes := 100 * float64(l.bytes) / l.seconds(l.writes)
	if math.Abs(writes/30_600-1) > 0.02 || math.Abs(bytes/86e6-1) > 0.02 {
		t.Errorf("100,000 nodes make %.0f writes/s of %.0f bytes/s, want 30,600 and 86 MB", writes, bytes)
	}
}

func TestRun_errorNamesFlag(t *testing.T) {
	for _, flag := range []string{"-nodes=999", "-rounds=0", "-duration=0", "-batch=0", "-batch=351", "-recording=missing.json", "-recording=doc.go"} {
		name, _, _ := strings.Cut(flag, "=")
		if err := run(t.Context(), []string{flag}, t.Output()); err == nil || !strings.HasPrefix(err.Error(), name) {
			t.Errorf("%s: error %v does not name it", flag, err)
		}
	}
}
