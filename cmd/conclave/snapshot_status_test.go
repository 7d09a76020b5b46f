package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// For snapshots of etcd 3.4 to 3.7, the output equals that of etcdutl 3.7.3, byte
// for byte.
func TestSnapshotStatus_ofRealEtcd(t *testing.T) {
	dirs, err := filepath.Glob("../../test/snapshots/testdata/etcd-*")
	if err != nil || len(dirs) != 4 {
		t.Fatalf("snapshots are in %v, %v", dirs, err)
	}
	for _, dir := range dirs {
		file := gunzipToTemp(t, filepath.Join(dir, "snapshot.db.gz"))
		for format, want := range recordedStatus(t, dir) {
			got, err := exec.Command("conclave", "snapshot", "status", file, "-w", format).CombinedOutput()
			if err != nil || string(got) != want {
				t.Errorf("%s, %s: %v\n%s\netcdutl says\n%s", dir, format, err, got, want)
			}
		}
	}
}

// gunzipToTemp decompresses a gzip file into a temporary file, and returns its path.
func gunzipToTemp(t *testing.T, path string) string {
	t.Helper()
	data := testkit.Gunzip(t, path)
	file := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// recordedStatus returns the recorded output of etcdutl, by output format.
func recordedStatus(t *testing.T, dir string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "recording.json"))
	if err != nil {
		t.Fatal(err)
	}
	var recording struct{ Status map[string]string }
	if err := json.Unmarshal(text, &recording); err != nil {
		t.Fatal(err)
	}
	if len(recording.Status) != 4 {
		t.Fatalf("%s has %d forms", dir, len(recording.Status))
	}
	return recording.Status
}
