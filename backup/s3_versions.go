package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// roundTrip sends a request, and notes whether a deletion left a delete marker. That reveals a
// versioned bucket to credentials that may not read its settings.
func (b *bucket) roundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.transport.RoundTrip(r)
	if err == nil && resp.StatusCode == http.StatusProxyAuthRequired && b.proxy != nil {
		if proxy, _ := b.proxy(r); proxy != nil { // minio-go would report only the body
			return nil, errors.Join(proxyError(proxy, resp.StatusCode), resp.Body.Close())
		}
	}

	if err == nil && (resp.StatusCode == http.StatusMovedPermanently || resp.StatusCode == http.StatusBadRequest) {
		b.session.Store(nil) // the region may be wrong
	}

	if err == nil && resp.StatusCode == http.StatusOK && r.URL.Query().Has("list-type") {
		body := bufio.NewReader(resp.Body)
		start, _ := body.Peek(512) // a read error occurs again
		resp.Body = struct {
			io.Reader
			io.Closer
		}{body, resp.Body}
		if !listingPattern().Match(start) { // minio-go would take any other XML for an empty last page
			resp.StatusCode = http.StatusInternalServerError
			resp.Status = "500 error page in place of a listing"
		}
	}

	deletesObject := r.Method == http.MethodDelete && r.URL.RawQuery == ""
	if err == nil && deletesObject && resp.StatusCode == http.StatusNoContent {
		b.deleteMarkers.Store(resp.Header.Get("X-Amz-Delete-Marker") == "true")
	}
	return resp, err
}

var listingPattern = lazy.Regexp(`<[\w:]*List(Bucket|Objects)\w*(Result|Response|Output)`)

// retentionWarning implements versioner. conclave never deletes versions itself: they are what
// protects the backups from anyone who has a member's credentials.
func (b *bucket) retentionWarning(ctx context.Context) string {
	c, err := b.client(ctx)
	if err != nil {
		return ""
	}

	versioned := b.deleteMarkers.Load()
	if v, err := c.GetBucketVersioning(ctx, b.bucket); err == nil { // R2 does not implement it
		versioned = v.Enabled()
	}
	if !versioned {
		return ""
	}

	reportProgress(ctx)
	expires, err := b.expiresVersions(ctx, c)
	switch {
	case err != nil:
		return fmt.Sprintf("bucket %s is versioned, and its lifecycle rules cannot be read (%v): deleting old backups frees space only if a rule expires noncurrent versions; see docs/backup.md", b.bucket, err)
	case !expires:
		return fmt.Sprintf("bucket %s is versioned, so deleting old backups frees no space: add a lifecycle rule that expires noncurrent versions with the prefix %q; see docs/backup.md", b.bucket, b.prefix+namePrefix)
	}
	return ""
}

// expiresVersions reports whether a lifecycle rule removes all deleted backups.
func (b *bucket) expiresVersions(ctx context.Context, c *minio.Client) (bool, error) {
	config, err := c.GetBucketLifecycle(ctx, b.bucket)
	if minio.ToErrorResponse(err).Code == "NoSuchLifecycleConfiguration" {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, r := range config.Rules {
		if r.Status == "" { // as at Google
			return false, errors.New("they are not in Amazon's format")
		}
		if expiresAll(r, b.prefix+namePrefix) {
			return true, nil
		}
	}
	return false, nil
}

// expiresAll reports whether a rule expires every noncurrent version with a prefix. A backup has
// no tags and only one version, so a rule that retains some versions retains all backups.
func expiresAll(r lifecycle.Rule, prefix string) bool {
	f := r.RuleFilter
	e := r.NoncurrentVersionExpiration
	expires := r.Status == "Enabled" && e.NoncurrentDays > 0 && e.NewerNoncurrentVersions == 0
	anyTag := f.Tag.IsEmpty() && len(f.And.Tags) == 0
	anySize := f.ObjectSizeLessThan+f.And.ObjectSizeLessThan == 0 && f.ObjectSizeGreaterThan+f.And.ObjectSizeGreaterThan == 0
	matches := anyTag && anySize && strings.HasPrefix(prefix, r.Prefix+f.Prefix+f.And.Prefix)
	return expires && matches
}
