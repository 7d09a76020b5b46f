package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/minio/minio-go/v7"
)

func (b *bucket) Open(ctx context.Context, name Name) (io.ReadCloser, error) {
	return b.OpenObject(ctx, name.String())
}

// OpenObject returns os.ErrNotExist only if the bucket itself says so. A proxy without a backend
// responds with 404 too, and Amazon may deny access to a missing object if the credentials can list
// only a prefix.
func (b *bucket) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := b.open(ctx, name)
	if err == nil {
		return body, nil
	}

	e, _ := errors.AsType[minio.ErrorResponse](err)
	confirmed := e.Code == minio.NoSuchKey && e.XMLName.Local != "" // the body is an error of S3
	suspected := e.Code == minio.NoSuchKey || e.Code == minio.AccessDenied
	if confirmed || (suspected && b.absentFromListing(ctx, name)) {
		return nil, fmt.Errorf("bucket %s at %s: %s: %w", b.bucket, b.endpoint.Host, name, os.ErrNotExist)
	}
	if errors.Is(err, os.ErrNotExist) { // a missing credentials file must not look like a missing object
		err = errors.New(err.Error())
	}
	return nil, err
}

// absentFromListing reports whether a listing shows that an object does not exist.
func (b *bucket) absentFromListing(ctx context.Context, name string) bool {
	found := false
	err := b.ListFrom(ctx, name, "", func(first string, _ int64) bool {
		found = first == name
		return false
	})
	return err == nil && !found
}

// open counts only the time within a read as a stall, because a replay pauses between reads.
func (b *bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	c, err := b.client(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	stall := time.AfterFunc(objectStallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()

	// Client.GetObject would return no data until it has filled the buffer, which hides slow progress.
	body, _, _, err := minio.Core{Client: c}.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		defer cancel(nil)
		return nil, withCause(ctx, b.wrapError(err))
	}

	read := func(p []byte) (int, error) {
		stall.Reset(objectStallTimeout)
		defer stall.Stop()
		n, err := body.Read(p)
		if err != nil && !errors.Is(err, io.EOF) {
			// Without %w: a connection that closes early must not look like a truncated object.
			err = withCause(ctx, fmt.Errorf("download interrupted: %s", err.Error()))
		}
		return n, err
	}

	return struct {
		readerFunc
		closerFunc
	}{read, func() error { defer cancel(nil); return body.Close() }}, nil
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }
