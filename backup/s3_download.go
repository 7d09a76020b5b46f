package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/conclave-kv/conclave/internal/wait"
)

// resumes is how often a download is resumed without receiving data. The pauses double from a second.
const resumes = 3

// download reads an object, and resumes where a connection failed. Only the time within a call
// counts as a stall, because a replay pauses between reads.
type download struct {
	ctx    context.Context
	from   *bucket
	name   string
	etag   string
	offset int64

	// The current request.
	body    io.ReadCloser // nil after a failure
	current context.Context
	cancel  context.CancelCauseFunc
}

func (b *bucket) Open(ctx context.Context, name Name) (io.ReadCloser, error) {
	return b.OpenObject(ctx, name.String())
}

// OpenObject returns os.ErrNotExist only if the bucket itself says so. A proxy without a backend
// responds with 404 too, and Amazon may deny access to a missing object if the credentials can list
// only a prefix.
func (b *bucket) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, from: b, name: name}
	err := d.request()
	if err == nil {
		return d, nil
	}
	e, _ := errors.AsType[minio.ErrorResponse](err)
	fromS3 := e.XMLName.Local != ""
	if e.Code == minio.NoSuchKey && fromS3 || (e.Code == minio.NoSuchKey || e.Code == minio.AccessDenied) && b.unlisted(ctx, name) {
		return nil, fmt.Errorf("bucket %s at %s: %s: %w", b.bucket, b.endpoint.Host, name, os.ErrNotExist)
	}
	if errors.Is(err, os.ErrNotExist) { // a file with credentials
		err = errors.New(err.Error())
	}
	return nil, err
}

// unlisted reports whether a listing shows that an object does not exist.
func (b *bucket) unlisted(ctx context.Context, name string) bool {
	found := false
	err := b.ListFrom(ctx, name, "", func(first string, _ int64) bool {
		found = first == name
		return false
	})
	return err == nil && !found
}

// request asks for the rest of the object.
func (d *download) request() error {
	c, err := d.from.client()
	if err != nil {
		return err
	}
	d.current, d.cancel = context.WithCancelCause(d.ctx)
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	stall := d.watch()
	// Client.GetObject would return no data until it has filled the buffer, which hides slow progress.
	body, info, header, err := minio.Core{Client: c}.GetObject(d.current, d.from.bucket, d.from.prefix+d.name, options)
	stall.Stop()
	switch d.body = body; {
	case err != nil:
		err = caused(d.current, d.from.explain(err))
	case d.offset == 0:
		d.etag = info.ETag
	case info.ETag != d.etag:
		err = errors.New("the object was replaced")
	case header.Get("Content-Range") == "": // the server ignores ranges
		_, err = io.CopyN(io.Discard, readerFunc(d.receive), d.offset)
	}
	if err != nil {
		_ = d.Close() // err matters more
	}
	return err
}

// watch cancels the current request unless the timer is stopped in time.
func (d *download) watch() *time.Timer {
	cancel := d.cancel
	return time.AfterFunc(objectStall, func() { cancel(errSilent) })
}

func (d *download) receive(p []byte) (int, error) {
	defer d.watch().Stop()
	n, err := d.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = caused(d.current, err)
	}
	return n, err
}

func (d *download) Read(p []byte) (n int, err error) {
	for failures := 0; ; failures++ {
		if d.body == nil {
			err = d.request()
		}
		if d.body != nil {
			n, err = d.receive(p)
			if d.offset += int64(n); err == nil || errors.Is(err, io.EOF) {
				return n, err
			}
			if _ = d.Close(); n > 0 {
				return n, nil
			}
		}
		if failures == resumes || !wait.For(d.ctx, time.Second<<failures) {
			// Without %w: a connection that closes early must not look like a truncated object.
			return 0, caused(d.ctx, fmt.Errorf("download interrupted: %s", err.Error()))
		}
	}
}

func (d *download) Close() (err error) {
	defer d.cancel(nil)
	if d.body != nil {
		err, d.body = d.body.Close(), nil
	}
	return err
}
