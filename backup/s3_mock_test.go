package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // S3's checksum
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// dialect is how one provider's S3 API behaves.
type dialect struct {
	endpoint, bucket    string
	region              string // the only one that it accepts; empty: any
	etag                string // of a completed upload, with its quotes; empty: as at Amazon
	equalParts          bool   // all parts but the last must have one size
	deleteMissing404    bool
	unknownUploadStatus int    // status for the completion of an unknown upload; 0: 404
	noVersioningAPI     bool   // GetBucketVersioning is not implemented
	versioned           bool   // a deletion leaves the data
	silentVersions      bool   // and its response has no delete marker
	lockStatus          int    // of a deletion or an overwrite under a retention lock
	lockCode            string // empty: a lock protects versions, and deletions succeed
}

var dialects = map[string]dialect{
	"S3":     {endpoint: defaultEndpoint, bucket: "backups", region: "eu-west-1"},
	"S3-KMS": {endpoint: defaultEndpoint, bucket: "backups", region: "eu-west-1", etag: `"0123456789abcdef0123456789abcdef-1"`},
	"GCS": {
		endpoint: "https://storage.googleapis.com", bucket: "my_backups", etag: `"CJDy3uLx-1"`,
		deleteMissing404: true, silentVersions: true, lockStatus: http.StatusForbidden, lockCode: "RetentionPolicyNotMet",
	},
	"R2": {
		endpoint: "https://account.r2.cloudflarestorage.com", bucket: "backups", region: "auto", equalParts: true, noVersioningAPI: true,
		lockStatus: http.StatusConflict, lockCode: "ObjectLockedByBucketPolicy",
	},
	"B2":   {endpoint: "https://s3.us-west-004.backblazeb2.com", bucket: "backups", versioned: true},
	"Ceph": {endpoint: "https://rgw.example.com", bucket: "Relaxed_Name", etag: `""`, unknownUploadStatus: http.StatusInternalServerError},
}

// mockS3 is a bucket in memory. It is a transport, so that no socket is opened whatever the endpoint.
type mockS3 struct {
	dialect
	objects map[string][]byte
	uploads map[string]*mockUpload
	started int
	// Settings and faults.
	rules                 string // the lifecycle rules
	locked, settingsDeny  bool
	denyReads             bool
	losePart, loseOutcome bool   // once: the response to a part, or to the request that creates an object
	failCompletion        bool   // with an error in a response of status 200
	corrupt               bool   // the object differs from its parts
	rejectToken           string // a session token that is no longer valid
	// Observations.
	downloads int
	token     string
}

type mockUpload struct {
	key   string
	parts map[int][]byte
}

// clearAWS removes the variables of the environment in which the test runs.
func clearAWS(t *testing.T) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
}

// staticKeys sets an environment with keys and one of Amazon's regions.
func staticKeys(t *testing.T) {
	t.Helper()
	clearAWS(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_REGION", "eu-west-1")
}

// dialOnly returns a dialer that refuses everything but the address of a test's own server.
func dialOnly(t *testing.T, allowed string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != allowed {
			t.Errorf("refused a connection to %s", address)
			return nil, net.ErrClosed
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

func openMock(t *testing.T, d dialect, a Access) (*bucket, *mockS3) {
	t.Helper()
	if a.dial == nil {
		a.dial = dialOnly(t, "")
	}
	store, _, err := a.OpenStore("s3://" + d.bucket + "/a b?endpoint=" + d.endpoint)
	b, ok := store.(*bucket)
	if err != nil || !ok {
		t.Fatal(err)
	}
	m := &mockS3{dialect: d, objects: map[string][]byte{}, uploads: map[string]*mockUpload{}}
	b.transport = m
	return b, m
}

func (m *mockS3) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
	}

	w := httptest.NewRecorder()
	if status, code := m.serve(w, r, body); code != "" {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}

	q := r.URL.Query()
	switch {
	case m.losePart && q.Has("partNumber"):
		m.losePart = false
		return nil, net.ErrClosed
	case m.loseOutcome && createsObject(r.Method, q):
		m.loseOutcome = false
		return nil, net.ErrClosed
	}

	resp := w.Result()
	resp.Request = r
	return resp, nil
}

// createsObject reports whether a request completes a multipart upload, or is a plain PUT.
func createsObject(method string, q url.Values) bool {
	if method == http.MethodPost {
		return q.Has("uploadId")
	}
	return method == http.MethodPut && len(q) == 0
}

// serve writes a response, or returns the status and code of an error.
func (m *mockS3) serve(w http.ResponseWriter, r *http.Request, body []byte) (int, string) {
	key := strings.TrimPrefix(r.URL.Path, "/")
	q := r.URL.Query()
	if !strings.HasPrefix(r.URL.Host, m.bucket+".") {
		key = strings.TrimPrefix(key, m.bucket+"/")
	} else if strings.Contains(m.bucket, "_") { // not a host name
		return http.StatusBadRequest, "InvalidURI"
	}

	for name := range r.Header { // support for these differs among the providers
		if strings.HasPrefix(name, "X-Amz-Checksum-") || name == "X-Amz-Trailer" || name == "X-Amz-Decoded-Content-Length" {
			return http.StatusNotImplemented, "NotImplemented"
		}
	}

	m.token = r.Header.Get("X-Amz-Security-Token")
	switch {
	case m.token != "" && m.token == m.rejectToken:
		return http.StatusBadRequest, "InvalidToken"
	case q.Has("location"):
		fmt.Fprintf(w, "<LocationConstraint>%s</LocationConstraint>", m.region)
		return 0, ""
	case !strings.Contains(r.Header.Get("Authorization"), m.region+"/s3/"):
		return http.StatusBadRequest, "InvalidRegionName"
	case key == "":
		return m.serveBucket(w, q)
	case q.Has("uploads"):
		m.started++
		m.uploads[strconv.Itoa(m.started)] = &mockUpload{key, map[int][]byte{}}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", m.started)
		return 0, ""
	case q.Has("uploadId"):
		return m.serveUpload(w, r, body)
	}
	return m.serveObject(w, r, key, body)
}

func (m *mockS3) serveBucket(w io.Writer, q url.Values) (int, string) {
	switch {
	case q.Has("versioning") && m.noVersioningAPI:
		return http.StatusNotImplemented, "NotImplemented"
	case m.settingsDeny && !q.Has("list-type"):
		return http.StatusForbidden, "AccessDenied"
	case q.Has("versioning"):
		fmt.Fprintf(w, "<VersioningConfiguration>%s</VersioningConfiguration>", map[bool]string{true: "<Status>Enabled</Status>"}[m.versioned])
	case q.Has("lifecycle") && m.rules == "":
		return http.StatusNotFound, "NoSuchLifecycleConfiguration"
	case q.Has("lifecycle"):
		fmt.Fprintf(w, "<LifecycleConfiguration>%s</LifecycleConfiguration>", m.rules)
	case q.Has("uploads"): // one on each page
		page := ""
		for _, id := range slices.Sorted(maps.Keys(m.uploads)) {
			if id > q.Get("upload-id-marker") {
				page = fmt.Sprintf("<IsTruncated>true</IsTruncated><NextUploadIdMarker>%s</NextUploadIdMarker><Upload><UploadId>%[1]s</UploadId><Key>%s</Key></Upload>", id, m.uploads[id].key)
				break
			}
		}
		fmt.Fprintf(w, "<ListMultipartUploadsResult>%s</ListMultipartUploadsResult>", page)
	default: // one on each page
		page := ""
		for _, key := range slices.Sorted(maps.Keys(m.objects)) {
			if key > q.Get("continuation-token") && strings.HasPrefix(key, q.Get("prefix")) {
				page = fmt.Sprintf("<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken><Contents><Key>%s</Key><Size>%d</Size></Contents>",
					key, url.QueryEscape(key), len(m.objects[key]))
				break
			}
		}
		fmt.Fprintf(w, "<ListBucketResult><EncodingType>url</EncodingType>%s</ListBucketResult>", page)
	}

	return 0, ""
}

func (m *mockS3) serveObject(w http.ResponseWriter, r *http.Request, key string, body []byte) (int, string) {
	data, exists := m.objects[key]
	switch {
	case r.URL.RawQuery != "" || (m.denyReads && r.Method == http.MethodGet): // a request for a version, for example
		return http.StatusForbidden, "AccessDenied"
	case r.Method == http.MethodPut && exists && m.locked && m.lockCode != "":
		return m.lockStatus, m.lockCode
	case r.Method == http.MethodPut:
		sum := md5.Sum(body)
		if r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
			return http.StatusBadRequest, "BadDigest"
		}
		if m.corrupt {
			body = append(body, 0)
		}

		m.objects[key] = body
		w.Header().Set("ETag", cmp.Or(m.etag, fmt.Sprintf(`"%x"`, md5.Sum(body))))
	case !exists && (r.Method == http.MethodGet || m.deleteMissing404):
		return http.StatusNotFound, "NoSuchKey"
	case r.Method == http.MethodGet:
		m.downloads++
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	case m.locked && m.lockCode != "":
		return m.lockStatus, m.lockCode
	default: // DELETE
		delete(m.objects, key)
		if m.versioned && !m.silentVersions {
			w.Header().Set("X-Amz-Delete-Marker", "true")
		}
		w.WriteHeader(http.StatusNoContent)
	}

	return 0, ""
}

func (m *mockS3) serveUpload(w http.ResponseWriter, r *http.Request, body []byte) (int, string) {
	id := r.URL.Query().Get("uploadId")
	u := m.uploads[id]
	switch {
	case u == nil && r.Method == http.MethodPost:
		return cmp.Or(m.unknownUploadStatus, http.StatusNotFound), "NoSuchUpload"
	case u == nil:
		return http.StatusNotFound, "NoSuchUpload"
	case r.Method == http.MethodDelete:
		delete(m.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut:
		sum := md5.Sum(body) //nolint:gosec // see above
		n, err := strconv.Atoi(r.URL.Query().Get("partNumber"))
		if err != nil || r.ContentLength != int64(len(body)) || r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
			return http.StatusBadRequest, "BadDigest"
		}

		u.parts[n] = body
		w.Header().Set("Etag", fmt.Sprintf(`"part%d"`, n)) // only some providers return the MD5
	case m.failCompletion:
		return http.StatusOK, "InternalError"
	case m.locked && m.lockCode != "" && m.objects[u.key] != nil:
		return m.lockStatus, m.lockCode
	default:
		return m.complete(w, id, body)
	}

	return 0, ""
}

func (m *mockS3) complete(w io.Writer, id string, body []byte) (int, string) {
	var request struct{ Part []struct{ ETag string } }
	if xml.Unmarshal(body, &request) != nil || len(request.Part) == 0 {
		return http.StatusBadRequest, "MalformedXML"
	}

	u := m.uploads[id]
	var parts [][]byte
	var sums []byte
	for i, p := range request.Part {
		data := u.parts[i+1]
		last := i == len(request.Part)-1
		switch {
		case strings.Trim(p.ETag, `"`) != fmt.Sprint("part", i+1), m.equalParts && !last && len(data) != len(u.parts[1]):
			return http.StatusBadRequest, "InvalidPart"
		case len(data) == 0, !last && len(data) < 5<<20: // 5 MiB is S3's minimum part size
			return http.StatusBadRequest, "EntityTooSmall"
		case m.corrupt:
			data[0]++
		}
		sum := md5.Sum(data) //nolint:gosec // see above
		parts = append(parts, data)
		sums = append(sums, sum[:]...)
	}

	m.objects[u.key] = bytes.Join(parts, nil)
	delete(m.uploads, id)
	etag := cmp.Or(m.etag, fmt.Sprintf(`"%x-%d"`, md5.Sum(sums), len(parts))) //nolint:gosec // see above
	fmt.Fprintf(w, "\n \n<CompleteMultipartUploadResult><Bucket>%s</Bucket><ETag>%s</ETag></CompleteMultipartUploadResult>", m.bucket, etag)
	return 0, ""
}
