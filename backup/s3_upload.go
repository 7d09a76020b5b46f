package backup

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // S3's checksum of a part
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// Bounds of an upload. S3 has at most 10,000 parts, and one part is in memory.
const (
	defaultPartSize = 16 << 20
	maxParts        = 9000
	// minPartSize is how far defaultPartSize shrinks with the memory limit. S3 refuses parts below 5 MiB.
	minPartSize = 6 << 20
)

// cleanupTimeout bounds the removal of a failed upload, which may delay a shutdown.
const cleanupTimeout = 3 * time.Second

// upload is a multipart upload in the form that every store accepts: parts of equal size (R2),
// each with its length and Content-MD5 (Object Lock), and no other checksum. minio-go's PutObject
// does not fit, because it cannot send a stream with checksums to Google.
type upload struct {
	core            minio.Core
	bucket, key, id string
	parts           []minio.CompletePart
	md5s            []byte    // of all parts
	sum             hash.Hash // SHA-256 of the content
}

func (b *bucket) startUpload(ctx context.Context, c *minio.Client, name Name) (*upload, error) {
	u := &upload{core: minio.Core{Client: c}, bucket: b.bucket, key: b.key(name), sum: sha256.New()}
	var err error
	u.id, err = u.core.NewMultipartUpload(ctx, u.bucket, u.key, minio.PutObjectOptions{})
	return u, b.wrapError(err)
}

func (b *bucket) Put(ctx context.Context, name Name, from io.Reader, size int64) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}

	b.abortStaleUploads(ctx, c, name)
	u, err := b.startUpload(ctx, c, name)
	if err != nil {
		return err
	}

	if err := u.send(ctx, from, size); err != nil {
		u.abort(ctx)
		return b.wrapError(err)
	}

	info, err := u.core.CompleteMultipartUpload(ctx, u.bucket, u.key, u.id, u.parts, minio.PutObjectOptions{})
	if err != nil {
		u.abort(ctx)
	} else if info.ETag == u.etag() {
		return nil
	}
	return b.confirm(ctx, name.String(), u.sum, b.wrapError(err))
}

// confirm reads an object back after a write whose outcome is in doubt.
//
// If the write failed, only its response may have been lost: a repeated request then fails because
// the upload is complete, or because a locked bucket refuses to overwrite. If it succeeded, the
// ETag was not derived from MD5 sums, as with Google and some kinds of encryption.
func (b *bucket) confirm(ctx context.Context, name string, sent hash.Hash, writeErr error) error {
	err := b.readBack(ctx, name, sent)
	if err == nil {
		return nil
	} else if writeErr != nil {
		return writeErr
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if removeErr := b.remove(ctx, name); removeErr != nil {
		return fmt.Errorf("%w; the unverified object could not be deleted: %w", err, removeErr)
	}
	return err
}

func (b *bucket) readBack(ctx context.Context, name string, sent hash.Hash) error {
	o, err := b.open(ctx, name)
	if err != nil {
		return err
	}
	return errors.Join(verifyHash(withProgress(ctx, o), sent), o.Close())
}

// send uploads a stream of about size bytes.
func (u *upload) send(ctx context.Context, from io.Reader, size int64) error {
	partSize := max(budget.Scaled(defaultPartSize), minPartSize, size/maxParts)
	var part bytes.Buffer
	part.Grow(int(min(partSize, size+size/1000+4096)) + bytes.MinRead) // encryption adds a little

	for {
		part.Reset()
		n, err := part.ReadFrom(io.LimitReader(from, partSize))
		// An empty stream still needs one part. A short part is the last one.
		if err == nil && (n > 0 || len(u.parts) == 0) {
			err = u.sendPart(ctx, part.Bytes())
		}
		if err != nil || n < partSize {
			return err
		}
	}
}

func (u *upload) sendPart(ctx context.Context, data []byte) error {
	sum := md5.Sum(data) //nolint:gosec // see above
	reader := bytes.NewReader(data)
	body := struct {
		io.Reader
		io.Seeker // allows retries
	}{withProgress(ctx, reader), reader}
	part, err := u.core.PutObjectPart(ctx, u.bucket, u.key, u.id, len(u.parts)+1, body, int64(len(data)),
		minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:])})
	if err != nil {
		return err
	}

	u.sum.Write(data)
	u.md5s = append(u.md5s, sum[:]...)
	u.parts = append(u.parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
	return nil
}

// etag returns the ETag that Amazon gives to an object of these parts.
func (u *upload) etag() string {
	return fmt.Sprintf("%x-%d", md5.Sum(u.md5s), len(u.parts)) //nolint:gosec // see above
}

// abort discards the parts. If that fails, tidy or a lifecycle rule discards them later.
func (u *upload) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_ = u.core.AbortMultipartUpload(ctx, u.bucket, u.key, u.id)
}

// probe starts an upload and aborts it. That needs the permission to write, and leaves no object.
func (b *bucket) probe(ctx context.Context, name Name) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}
	u, err := b.startUpload(ctx, c, name)
	if err == nil {
		u.abort(ctx)
	}
	return err
}

// abortStaleUploads aborts uploads that an earlier process of this member has not finished. They take space,
// and a listing of objects does not show them. Backups work without the permission to do so.
func (b *bucket) abortStaleUploads(ctx context.Context, c *minio.Client, own Name) {
	defer reportProgress(ctx)
	core := minio.Core{Client: c}
	for afterKey, afterID := "", ""; ; {
		page, err := core.ListMultipartUploads(ctx, b.bucket, b.prefix+namePrefix, afterKey, afterID, "", 0)
		if err != nil {
			return
		}

		for _, u := range page.Uploads {
			reportProgress(ctx)
			name, ok := ParseName(strings.TrimPrefix(u.Key, b.prefix))
			if ok && name.sameMember(own) && core.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID) != nil {
				return
			}
		}

		sameMarkers := page.NextKeyMarker == afterKey && page.NextUploadIDMarker == afterID
		if !page.IsTruncated || sameMarkers {
			return
		}
		afterKey, afterID = page.NextKeyMarker, page.NextUploadIDMarker
	}
}
