package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// bucket keeps backups as objects of a server that speaks S3.
type bucket struct {
	bucket, prefix string // the prefix ends with /, or is empty
	endpoint       *url.URL
	customEndpoint bool   // the endpoint is not the default
	region         string // empty: the server is asked
	keys           func() (s3Keys, error)
	role           *credentials.Credentials // if set, it replaces keys
	transport      http.RoundTripper
	proxy          func(*http.Request) (*url.URL, error) // of transport; nil for none
	ignoredProxy   string                                // the name of a proxy variable that is set and not used
	deleteMarkers  atomic.Bool                           // the last deletion only hid its object
	session        atomic.Pointer[session]               // nil before the first request, and after a sign of a wrong region
}

// session is a client with its static keys. It is kept because it remembers the region of the bucket.
type session struct {
	*minio.Client
	keys s3Keys
}

// defaultEndpoint is the default endpoint, and amazonHost its global host name.
const (
	defaultEndpoint = "https://" + amazonHost
	amazonHost      = "s3.amazonaws.com"
)

// s3MaxAttempts is how often a request is sent.
const s3MaxAttempts = 3

// newBucket parses s3://BUCKET/PREFIX?endpoint=URL&region=NAME. AWS's variables supply what the
// URL lacks. After an outage, the bucket has only its address.
func newBucket(u *url.URL, a Access) (*bucket, error) {
	if u.Host == "" || u.Port() != "" {
		return nil, errors.New("use s3://BUCKET/PREFIX, and specify the server as ?endpoint=https://HOST:PORT")
	}
	// Google and Ceph allow names that Amazon does not.
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return nil, fmt.Errorf("bucket %q: %w", u.Host, err)
	}

	q := u.Query()
	b := &bucket{bucket: u.Host, prefix: strings.Trim(u.Path, "/"), region: q.Get("region")}
	if b.prefix != "" {
		b.prefix += "/"
	}

	customEndpoint := cmp.Or(q.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	b.customEndpoint = customEndpoint != ""
	var ok bool
	b.endpoint, ok = parseServer(cmp.Or(customEndpoint, defaultEndpoint))
	if !ok {
		return nil, errors.New("the endpoint must have the form https://HOST:PORT or http://HOST:PORT")
	}

	if strings.HasSuffix(b.endpoint.Hostname(), ".r2.cloudflarestorage.com") {
		b.region = cmp.Or(b.region, "auto") // R2 rejects the names of Amazon's regions
	}
	b.region = cmp.Or(b.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))

	t, err := a.transport(b.endpoint.Scheme == "https")
	if err != nil {
		return b, err
	}
	b.transport = withSlowListings(t)
	b.proxy = t.Proxy
	b.ignoredProxy = a.ignoredProxy(b.endpoint)

	if cmp.Or(a.CredentialsSource, sourceStatic) == sourceStatic {
		b.keys = func() (s3Keys, error) { return findKeys(a.CredentialsFile) }
		_, err = b.keys()
	} else {
		b.role, err = a.role(b)
	}
	return b, err
}

// parseServer parses an HTTP or HTTPS URL that has neither a path nor credentials.
func parseServer(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	if err != nil {
		return u, false
	}
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	hostOnly := u.Host != "" && u.User == nil && strings.Trim(u.Path, "/") == ""
	return u, isHTTP && hostOnly
}

// client returns a client with the current credentials, since their file may have been renewed.
func (b *bucket) client(ctx context.Context) (_ *minio.Client, err error) {
	o := &minio.Options{
		Creds: b.role, Secure: b.endpoint.Scheme == "https", Region: b.region,
		Transport: roundTripFunc(b.roundTrip), MaxRetries: s3MaxAttempts,
	}
	var k s3Keys
	if b.role == nil {
		if k, err = outage.Call(ctx, "the credentials file of bucket "+b.bucket, b.keys); err != nil {
			return nil, err
		}
		o.Creds = credentials.NewStaticV4(k.id, k.secret, k.token)
	}

	if s := b.session.Load(); s != nil && s.keys == k {
		return s.Client, nil
	}

	if s3utils.CheckValidBucketNameStrict(b.bucket) != nil { // it cannot be part of a host name
		o.BucketLookup = minio.BucketLookupPath
	}
	c, err := minio.New(b.endpoint.Host, o)
	if err != nil {
		return nil, err
	}

	// minio-go replaces Amazon's host names with dual-stack names, which private endpoints may not
	// cover. It uses any host unchanged as the one for acceleration, but not for a bucket with dots.
	if b.customEndpoint {
		c.SetS3EnableDualstack(strings.Contains(b.endpoint.Host, ".dualstack."))
		// The global name does not serve the regions that were opened after March 2019.
		needsRegionalHost := b.endpoint.Hostname() == amazonHost && b.region != ""
		if !needsRegionalHost && !strings.Contains(b.bucket, ".") {
			c.SetS3TransferAccelerate(b.endpoint.Host)
		}
	}

	b.session.Store(&session{c, k})
	return c, nil
}

func (b *bucket) key(name Name) string { return b.prefix + name.String() }

func (b *bucket) List(ctx context.Context) ([]Stored, error) { return snapshots(ctx, b) }

// ListFrom implements ObjectStore.
func (b *bucket) ListFrom(ctx context.Context, prefix, after string, each func(name string, size int64) bool) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}

	ctx, stop := withStallTimeout(ctx, objectStallTimeout)
	defer stop()
	defer reportProgress(ctx) // the last page is no longer awaited
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, FetchOwner: new(false)}
	if after != "" {
		options.StartAfter = b.prefix + after
	}

	for o := range c.ListObjectsIter(ctx, b.bucket, options) {
		if o.Err != nil {
			return withCause(ctx, b.wrapError(o.Err))
		}
		// A server may ignore start-after.
		if name := path.Base(o.Key); o.Key == b.prefix+name && selected(name, prefix, after) && !each(name, o.Size) {
			return nil
		}
	}
	return context.Cause(ctx)
}

func (b *bucket) Delete(ctx context.Context, name Name) error { return b.remove(ctx, name.String()) }

func (b *bucket) remove(ctx context.Context, name string) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}
	err = c.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{})
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey: // from Google; Amazon reports success
		return nil
	case "RetentionPolicyNotMet", "ObjectUnderActiveHold", "ObjectLockedByBucketPolicy": // from Google and R2
		return fmt.Errorf("%w: %w", errLocked, b.wrapError(err))
	}
	return b.wrapError(err)
}

// wrapError adds to an error which server refused, and what to do.
func (b *bucket) wrapError(err error) error {
	if err == nil {
		return nil
	}

	advice := ""
	switch minio.ToErrorResponse(err).Code {
	case minio.AccessDenied:
		advice = "allow these credentials to list, read, write and delete objects there (docs/backup.md has the policy)"
	case "InvalidAccessKeyId":
		advice = "the server does not know the access key: check the credentials"
	case "SignatureDoesNotMatch":
		advice = "check the secret key"
	case "ExpiredToken", "InvalidToken":
		advice = "renew the credentials"
		if b.role != nil {
			b.role.Expire()
			advice = "the next attempt requests new credentials"
		}
	case "RequestTimeTooSkewed":
		advice = "synchronize the clock of this host"
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegionName":
		advice = "specify the region of the bucket with ?region="
	case minio.NoSuchBucket:
		advice = "create the bucket"
	}

	if _, network := errors.AsType[*net.OpError](err); network && b.ignoredProxy != "" {
		advice = b.ignoredProxy + " is ignored; to use it, pass --backup-proxy=" + proxyFromEnvironment
	}

	if advice == "" {
		return fmt.Errorf("bucket %s at %s: %w", b.bucket, b.endpoint.Host, err)
	}
	return fmt.Errorf("bucket %s at %s: %w; %s", b.bucket, b.endpoint.Host, err, advice)
}
