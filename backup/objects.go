package backup

import (
	"context"
	"crypto/md5" //nolint:gosec // S3's checksum
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// ObjectStore is a Store that gives access to all its objects, snapshots included: a directory or a bucket, but not
// a command. Their names begin with "conclave-". A request that makes no progress fails within about a minute.
type ObjectStore interface {
	// ListFrom calls each, in ascending order, for the objects whose names start with prefix and sort
	// after the given name. It stops when each returns false. The listing may be stale.
	ListFrom(ctx context.Context, prefix, after string, each func(name string, size int64) bool) error
	// PutObject stores an object atomically, and returns nil only after verifying it.
	PutObject(ctx context.Context, name string, from io.ReadSeeker, size int64) error
	// OpenObject reads an object. Error: fs.ErrNotExist.
	OpenObject(ctx context.Context, name string) (io.ReadCloser, error)
	// DeleteObject succeeds if the object does not exist.
	DeleteObject(ctx context.Context, name string) error
}

var (
	_ ObjectStore = directory{}
	_ ObjectStore = (*bucket)(nil)
)

// objectStallTimeout is how long a bucket may make no progress with such an object.
const objectStallTimeout = 15 * time.Second

func selected(name, prefix, after string) bool {
	return strings.HasPrefix(name, prefix) && name > after
}

// snapshots returns the backups among the objects of a store.
func snapshots(ctx context.Context, l ObjectStore) (out []Stored, err error) {
	err = l.ListFrom(ctx, namePrefix, "", func(text string, size int64) bool {
		if name, ok := ParseName(text); ok && size > 0 {
			out = append(out, Stored{Name: name, Size: size})
		}
		return true
	})
	return out, err
}

func (d directory) PutObject(ctx context.Context, name string, from io.ReadSeeker, size int64) error {
	return d.guardWrite(ctx, from, func(ctx context.Context, from io.Reader) error {
		if err := d.create(); err != nil {
			return err
		}
		// Several members may write the same object at once.
		return d.put(ctx, name, name+"."+rand.Text()[:8]+partSuffix, from, size)
	})
}

// PutObject needs one request, where Put needs four, and leaves nothing behind if it is interrupted.
func (b *bucket) PutObject(ctx context.Context, name string, from io.ReadSeeker, size int64) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}

	md5Sum, sha256Sum := md5.New(), sha256.New() //nolint:gosec // see above
	if err := hashAll(io.MultiWriter(md5Sum, sha256Sum), from); err != nil {
		return err
	}

	putCtx, stop := withStallTimeout(ctx, objectStallTimeout)
	defer stop()
	body := struct {
		io.Reader
		io.Seeker // allows retries
	}{withProgress(putCtx, from), from}
	info, err := minio.Core{Client: c}.PutObject(putCtx, b.bucket, b.prefix+name, body, size,
		base64.StdEncoding.EncodeToString(md5Sum.Sum(nil)), "", minio.PutObjectOptions{DisableContentSha256: true})
	if err == nil && info.ETag == hex.EncodeToString(md5Sum.Sum(nil)) {
		return nil
	}

	return b.confirm(ctx, name, sha256Sum, withCause(putCtx, b.wrapError(err)))
}

// hashAll writes all of from to sum, and rewinds it.
func hashAll(sum io.Writer, from io.ReadSeeker) error {
	if _, err := from.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := io.Copy(sum, from); err != nil {
		return err
	}
	_, err := from.Seek(0, io.SeekStart)
	return err
}

func (b *bucket) DeleteObject(ctx context.Context, name string) error {
	ctx, stop := withStallTimeout(ctx, objectStallTimeout)
	defer stop()
	return withCause(ctx, b.remove(ctx, name))
}
