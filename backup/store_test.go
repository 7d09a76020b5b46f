package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

func TestDirectory_atomicPut(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "backups")
	store, own, err := OpenStore(dir, "")
	if err != nil || !own {
		t.Fatal(own, err)
	}
	if list, err := store.List(t.Context()); err != nil || len(list) > 0 {
		t.Errorf("listed %v, %v before the first backup", list, err)
	}

	data := content(9 << 20)
	broken := io.MultiReader(bytes.NewReader(data[:5<<20]), iotest.ErrReader(errSim))
	if err := store.Put(t.Context(), sample, broken, 9<<20); !errors.Is(err, errSim) {
		t.Error(err)
	}

	ofOtherMember := sample
	ofOtherMember.Member++
	for _, leftover := range []string{sample.String() + ".part", ofOtherMember.String() + ".part", "notes.txt"} {
		if err := os.WriteFile(filepath.Join(dir, leftover), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := store.Put(t.Context(), sample, bytes.NewReader(data), 9<<20); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, sample.String())); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the file has %d bytes, %v", len(got), err)
	}

	// Another member may be writing the other part.
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 3 {
		t.Errorf("found %v, %v", entries, err)
	}
	if list, err := store.List(t.Context()); err != nil || len(list) != 1 || list[0] != (Stored{sample, 9 << 20}) {
		t.Errorf("listed %v, %v", list, err)
	}

	missing, _, err := OpenStore("file://"+dir+"/missing?shared=true", "")
	if err != nil {
		t.Fatal(err)
	}
	if err := missing.Put(t.Context(), sample, bytes.NewReader(data), 9<<20); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a write to a missing shared directory returned %v", err)
	}
}

func TestCommand_results(t *testing.T) {
	out := filepath.Join(t.TempDir(), "out")
	t.Setenv("OUT", out)
	data := content(300 << 10)

	for line, want := range map[string]string{
		`cat >"$OUT" && echo "$CONCLAVE_BACKUP_NAME $CONCLAVE_BACKUP_REVISION" >"$OUT.name"`: "",
		"cat >/dev/null; echo no room there >&2; exit 3":                                     "exit status 3: no room there",
		"head -c 1000 >/dev/null": "did not read everything",
		"exec /nowhere":           "/nowhere",
	} {
		store, own, err := OpenStore("exec:"+line, "")
		if err != nil || own {
			t.Fatal(own, err)
		}
		err = store.Put(t.Context(), sample, bytes.NewReader(data), int64(len(data)))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v", line, err)
		}
	}

	got, err := os.ReadFile(out)
	name, nameErr := os.ReadFile(out + ".name")
	if err := errors.Join(err, nameErr); err != nil || !bytes.Equal(got, data) || string(name) != sample.String()+" 7\n" {
		t.Errorf("the command got %d bytes for %q, %v", len(got), name, err)
	}
}

// Canceling a command also kills its child processes.
func TestCommand_canceled(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	begun := time.Now()
	err := command{"sleep 60 | sleep 60"}.Put(ctx, sample, bytes.NewReader(content(300<<10)), 300<<10)
	if err == nil || time.Since(begun) > 9*time.Second {
		t.Errorf("the command returned after %v: %v", time.Since(begun), err)
	}
}

// An invalid destination is refused before any request, with an error that never contains credentials.
func TestOpenStore_refused(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("[other]\naws_access_key_id=a\naws_secret_access_key=hidden\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for destination, want := range map[string]string{
		"": "must be an absolute path", "backups": "must be an absolute path", "file://host/x": "must be an absolute path",
		"/x?shared=maybe": "shared=true", "/x?all=true": "accepts shared", "exec: ": "use exec:COMMAND", "ftp://x/y": "use a directory",
		"s3://id:hidden@bucket/p": "must not contain credentials", "s3://id:hid/den@bucket/p": "not a valid URL", "s3://bucket/p?secret=hidden": `unknown parameter "secret"`,
		"s3://bucket/p?endpoint=ftp://x": "https://HOST:PORT", "s3://bucket/p?endpoint=http://a:hidden@x": "https://HOST:PORT", "s3:///p": "s3://BUCKET/PREFIX",
		"s3://bucket/p": "in [default]", "s3://b/p": "3 characters",
	} {
		_, _, err := OpenStore(destination, keys)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hid") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: %v; it should say %q", destination, err, want)
		}
	}

	t.Setenv("AWS_PROFILE", "other")
	if _, _, err := OpenStore("s3://bucket/p?endpoint=http://127.0.0.1:1", keys); err != nil {
		t.Error(err)
	}
	if _, _, err := OpenStore("s3://bucket/p", ""); err == nil || !strings.Contains(err.Error(), "AWS_ACCESS_KEY_ID") {
		t.Errorf("without credentials: %v", err)
	}
}

// Verification detects a disk or server whose data differs from what was written.
func TestCompare_differs(t *testing.T) {
	sent := sha256.New()
	sent.Write([]byte("what was sent"))
	if err := verifyHash(strings.NewReader("what was sent"), sent); err != nil {
		t.Error(err)
	}
	if err := verifyHash(strings.NewReader("what was sert"), sent); err == nil || !strings.Contains(err.Error(), "check the disk or the server") {
		t.Error(err)
	}
}
