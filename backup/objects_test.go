package backup

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"testing"
)

func TestProviders_objects(t *testing.T) {
	const name = "conclave-other.seg"
	data := content(1000)
	forEachProvider(t, func(t *testing.T, b *bucket, m *mockS3) {
		ctx := t.Context()
		// A small object needs no multipart upload. It is read back only if the provider's ETag is not its MD5 sum.
		if err := b.PutObject(ctx, name, bytes.NewReader(data), int64(len(data))); err != nil || m.started > 0 || (m.downloads > 0) != (m.etag != "") {
			t.Fatalf("%v, with %d multipart uploads and %d downloads", err, m.started, m.downloads)
		}

		listed := map[string]int64{}
		err := b.ListFrom(ctx, namePrefix, "", func(name string, size int64) bool { listed[name] = size; return true })
		if snapshots, _ := b.List(ctx); err != nil || listed[name] != int64(len(data)) || len(snapshots) > 0 {
			t.Errorf("listed %v and the snapshots %v: %v", listed, snapshots, err)
		}

		r, err := b.OpenObject(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || r.Close() != nil || !bytes.Equal(got, data) {
			t.Errorf("read %d bytes: %v", len(got), err)
		}

		m.denyReads = true
		for object, missing := range map[string]bool{name: false, "conclave-missing": true} {
			if _, err := b.OpenObject(ctx, object); err == nil || errors.Is(err, fs.ErrNotExist) != missing {
				t.Errorf("access to %s is denied: %v", object, err)
			}
		}
		m.denyReads = false

		if err := b.DeleteObject(ctx, name); err != nil {
			t.Error(err)
		}
		if _, err := b.OpenObject(ctx, name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("opening a deleted object: %v", err)
		}

		m.corrupt = true
		if err := b.PutObject(ctx, name, bytes.NewReader(data), int64(len(data))); err == nil || len(m.objects) > 0 {
			t.Errorf("an object that differs from what was sent: %v, %d objects", err, len(m.objects))
		}
	})
}

func TestBucket_realServerObjects(t *testing.T) {
	server := startS3(t, t.TempDir())
	b, ok := server.openAs(t, s3Writer, secretOf(s3Writer), server.addr, "backups").(*bucket)
	if !ok {
		t.Fatal("not a bucket")
	}

	const name = "conclave-other.seg"
	for _, data := range [][]byte{content(1000), content(2 * defaultPartSize)} {
		if _, err := b.OpenObject(t.Context(), name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("opening a missing object: %v", err)
		}

		if err := b.PutObject(t.Context(), name, bytes.NewReader(data), int64(len(data))); err != nil {
			t.Fatal(err)
		}

		r, err := b.OpenObject(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); errors.Join(err, r.Close(), b.DeleteObject(t.Context(), name)) != nil || !bytes.Equal(got, data) {
			t.Errorf("read %d of %d bytes: %v", len(got), len(data), err)
		}
	}
}
