package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/backup"
)

// An encrypted snapshot can be read with its key, and the error asks for a missing key. No plaintext copy is
// left.
func TestSnapshotStatus_encrypted(t *testing.T) {
	plain := gunzipToTemp(t, "../../test/snapshots/testdata/etcd-3.6/snapshot.db.gz")
	dir := t.TempDir()
	temporary := t.TempDir()
	run := func(args ...string) string {
		cmd := exec.Command("conclave", append([]string{"snapshot"}, args...)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "TMPDIR="+temporary)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return "exit " + string(out)
		}
		return string(out)
	}

	public, ok := strings.CutPrefix(run("keygen"), "Public key: ")
	if !ok {
		t.Fatal(public)
	}
	encryptFile(t, plain, filepath.Join(dir, "b.db.age"), strings.TrimSpace(public))
	run("keygen", "--out", "other.key")

	for _, word := range []string{"status", "hashkv"} {
		want := run(word, plain)
		if got := run(word, "b.db.age", "--decrypt-key-file", "backup.key"); got != want || strings.HasPrefix(want, "exit") {
			t.Errorf("%s: %s, and of the plain file %s", word, got, want)
		}
	}

	closed, pipe, err := os.Pipe() // as with | head
	if err != nil || closed.Close() != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	get := exec.Command("conclave", "snapshot", "get", "b.db.age", "--prefix", "", "--decrypt-key-file", "backup.key")
	get.Dir = dir
	get.Env = append(os.Environ(), "TMPDIR="+temporary)
	get.Stdout = pipe
	if get.Run() == nil {
		t.Error("writing to a closed pipe succeeded")
	}

	if got := run("restore", "b.db.age", "--decrypt-key-file", "backup.key", "--data-dir", "d"); !strings.HasPrefix(got, "Snapshot restored to d") {
		t.Error(got)
	}

	for want, args := range map[string][]string{
		"b.db.age is encrypted: specify the key with --decrypt-key-file FILE\n": {"status", "b.db.age"},
		"b.db.age: encrypted with a different key than the one in other.key\n":  {"status", "b.db.age", "--decrypt-key-file", "other.key"},
		"b.db.age is not a key file of \"conclave snapshot keygen\": ":          {"status", "b.db.age", "--decrypt-key-file", "b.db.age"},
		"create backup.key: file already exists":                                {"keygen"},
	} {
		if got := run(args...); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%v: %s", args, got)
		}
	}

	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func encryptFile(t *testing.T, from, to, public string) {
	t.Helper()
	recipients, err := backup.ParseRecipients([]string{public})
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}

	f, err := os.Create(to)
	if err != nil {
		t.Fatal(err)
	}
	w, err := backup.Encrypt(f, recipients)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}
