package snapshot

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
)

// fakeSnapshotStream is a fake snapshot stream that returns each chunk, and then err.
type fakeSnapshotStream struct {
	grpc.ClientStream
	chunks [][]byte
	err    error
}

func (b *fakeSnapshotStream) Recv() (*pb.SnapshotResponse, error) {
	if len(b.chunks) == 0 {
		return nil, b.err
	}
	m := &pb.SnapshotResponse{Blob: b.chunks[0], Version: "3.7.0"}
	b.chunks = b.chunks[1:]
	return m, nil
}

// The file is renamed only when complete. A missing or wrong checksum leaves no partial file, and keeps an
// existing file.
func TestSaveSnapshot_atomic(t *testing.T) {
	data := bytes.Repeat([]byte{7}, 1024)
	sum := sha256.Sum256(data)
	errAborted := errors.New("the server gave it up")

	for name, tt := range map[string]struct {
		stream fakeSnapshotStream
		want   string // of the error; empty: saved
	}{
		"whole":            {fakeSnapshotStream{chunks: [][]byte{data[:600], data[600:], sum[:]}, err: io.EOF}, ""},
		"checksum in data": {fakeSnapshotStream{chunks: [][]byte{append(bytes.Clone(data), sum[:20]...), sum[20:]}, err: io.EOF}, ""},
		"no checksum":      {fakeSnapshotStream{chunks: [][]byte{data}, err: io.EOF}, "sha256 checksum not found [bytes: 1024]"},
		"nothing":          {fakeSnapshotStream{err: io.EOF}, "sha256 checksum not found [bytes: 0]"},
		"another checksum": {fakeSnapshotStream{chunks: [][]byte{data[1:], {8}, sum[:]}, err: io.EOF}, "sha256 of the 1024 bytes received is"},
		"cut by an error":  {fakeSnapshotStream{chunks: [][]byte{data}, err: errAborted}, "the server gave it up"},
	} {
		path := filepath.Join(t.TempDir(), "backup.db")
		if err := os.WriteFile(path, []byte("before"), 0o600); err != nil {
			t.Fatal(err)
		}

		version, err := saveStream(path, &tt.stream)
		content, readErr := os.ReadFile(path)
		if readErr != nil {
			t.Fatal(readErr)
		}

		switch {
		case tt.want == "" && (err != nil || version != "3.7.0" || !bytes.Equal(content, append(bytes.Clone(data), sum[:]...))):
			t.Errorf("%s: %d bytes, version %q, %v", name, len(content), version, err)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || string(content) != "before"):
			t.Errorf("%s: %d bytes, %v", name, len(content), err)
		}
		if _, err := os.Stat(path + ".part"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: the .part file was not removed: %v", name, err)
		}
	}
}

// saveStream saves the stream of a server as snapshot save does.
func saveStream(path string, stream *fakeSnapshotStream) (version string, err error) {
	file, err := openSnapshotFile(path, io.Discard, io.Discard)
	if err != nil {
		return "", err
	}
	version, err = client.ReceiveSnapshot(file, stream, func(_, _ int64) {})
	return version, file.finish(err)
}

// Only regular files are replaced. A pipe is written to, and a symlink is followed, even a dangling one.
func TestSaveSnapshot_pipesAndLinks(t *testing.T) {
	dir := t.TempDir()
	inDir := func(name string) string { return filepath.Join(dir, name) }
	data := bytes.Repeat([]byte{7}, 512)
	sum := sha256.Sum256(data)
	snapshot := append(bytes.Clone(data), sum[:]...)
	if err := errors.Join(syscall.Mkfifo(inDir("pipe"), 0o600), os.Mkdir(inDir("sub"), 0o700), os.WriteFile(inDir("old"), []byte("before"), 0o600),
		os.Symlink("old", inDir("link")), os.Symlink("sub/new", inDir("ahead")), os.Symlink("pipe", inDir("to-pipe")), os.Symlink("loop", inDir("loop"))); err != nil {
		t.Fatal(err)
	}

	for name, target := range map[string]string{"pipe": "pipe", "to-pipe": "pipe", "link": "old", "ahead": "sub/new"} {
		before, err := os.Lstat(inDir(name))
		if err != nil {
			t.Fatal(err)
		}

		got := make(chan []byte, 1)
		read := func() {
			content, _ := os.ReadFile(inDir(target))
			got <- content
		}
		// A write to a FIFO blocks until it has a reader. A regular file can only be read afterwards.
		if target == "pipe" {
			go read()
		}
		if _, err := saveStream(inDir(name), &fakeSnapshotStream{chunks: [][]byte{snapshot}, err: io.EOF}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if target != "pipe" {
			read()
		}

		if content := <-got; !bytes.Equal(content, snapshot) {
			t.Errorf("%s: %d bytes arrived", name, len(content))
		}
		if after, err := os.Lstat(inDir(name)); err != nil || after.Mode() != before.Mode() {
			t.Errorf("%s was %v and is %v, %v", name, before.Mode(), after.Mode(), err)
		}
	}

	for path, want := range map[string]string{
		inDir("sub"): "is a directory: specify a file", inDir("loop"): "too many levels of symbolic links", "": "the file name is empty",
	} {
		if _, err := saveStream(path, &fakeSnapshotStream{chunks: [][]byte{snapshot}, err: io.EOF}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", path, err)
		}
	}
}
