package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// kmsBucket is an S3 server whose ETags are not MD5 sums, as with SSE-KMS, so that each object is
// read back. It is a transport, which lets the test use fake time.
type kmsBucket struct {
	object  []byte
	pause   time.Duration // before each 100 bytes of a download
	deleted bool
}

func (s *kmsBucket) RoundTrip(r *http.Request) (*http.Response, error) {
	resp := &http.Response{StatusCode: http.StatusOK, Request: r, Header: http.Header{
		"Etag": {`"opaque-1"`}, "Last-Modified": {time.Now().UTC().Format(http.TimeFormat)},
	}}

	var body io.Reader = http.NoBody
	var err error
	switch uploads := r.URL.Query().Has("uploads"); {
	case r.Method == http.MethodGet && uploads:
		body = strings.NewReader("<ListMultipartUploadsResult/>")
	case r.Method == http.MethodPost && uploads:
		body = strings.NewReader("<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPut:
		s.object, err = io.ReadAll(r.Body)
	case r.Method == http.MethodPost:
		body = strings.NewReader("<CompleteMultipartUploadResult><Bucket>backups</Bucket><ETag>opaque-1</ETag></CompleteMultipartUploadResult>")
	case r.Method == http.MethodDelete:
		s.deleted = r.Context().Err() == nil
		resp.StatusCode = http.StatusNoContent
	default:
		resp.Header.Set("Content-Length", fmt.Sprint(len(s.object)))
		object := bytes.NewReader(s.object)
		body = readerFunc(func(p []byte) (int, error) {
			if !pause(r.Context(), s.pause) {
				return 0, context.Cause(r.Context())
			}
			return object.Read(p[:min(len(p), 100)])
		})
	}

	resp.Body = io.NopCloser(body)
	return resp, err
}

// A read-back may take any time while data flows. One that stalls fails, and leaves no object.
func TestBucket_slowReadBack(t *testing.T) {
	for pause, want := range map[time.Duration]error{time.Second: nil, time.Hour: errStalled} {
		synctest.Test(t, func(t *testing.T) {
			server := &kmsBucket{pause: pause}
			b := &bucket{
				bucket: "backups", region: "test", endpoint: &url.URL{Scheme: "https", Host: "127.0.0.1:1"}, transport: server,
				keys: func() (s3Keys, error) { return s3Keys{id: "id", secret: "secret"}, nil },
			}
			ctx, stop := withStallTimeout(t.Context(), 10*time.Second)
			defer stop()
			err := b.Put(ctx, sample, bytes.NewReader(content(20_000)), 20_000)
			if !errors.Is(err, want) || server.deleted != (want != nil) {
				t.Errorf("pause %v: %v; deleted: %v", pause, err, server.deleted)
			}
		})
	}
}
