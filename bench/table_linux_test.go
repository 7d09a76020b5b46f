package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// Processor times are read only on Linux.
func TestReport_bareSystemEndToEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := t.TempDir()
	err := dispatch(t.Context(), []string{
		"report", "-systems=bare", "-dir=" + dir, "-out=" + out, "-rounds=1", "-warmup=100ms", "-duration=1s", "-rows=put-100", "-keys=100",
	})
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"table.md": `100 clients \|  \|  \| [1-9][\d,]* \|`, throughputChart: `<rect class="bare"`, costChart: `</svg>`,
	} {
		if text, err := os.ReadFile(filepath.Join(out, name)); err != nil || !regexp.MustCompile(want).Match(text) {
			t.Errorf("%s does not match %s: %v\n%s", name, want, err, text)
		}
	}

	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("left behind %v, %v", left, err)
	}
}
