package kubelet

import (
	"crypto/md5" //nolint:gosec // S3's checksum
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

// accessKey is the only one that a bucket accepts.
const accessKey = "WRITER"

// bucket is an S3 server with the bucket "backups" in memory.
type bucket struct {
	mu             sync.Mutex
	objects, parts map[string][]byte
}

// serveBucket starts a bucket that pods can reach, and returns its endpoint. The Secret store-ca has its self-signed
// certificate. The path /credentials is an agent that provides temporary credentials.
func (r *release) serveBucket() string {
	r.t.Helper()
	bundle := []byte(r.Run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=store -keyout store.key -out store.crt \
			-addext subjectAltName=IP:` + hosts.Gateway + `
		kubectl create secret generic store-ca --from-file=store.crt >&2
		cat store.crt store.key`))
	pair, err := tls.X509KeyPair(bundle, bundle)
	if err != nil {
		r.t.Fatal(err)
	}

	listener, err := net.Listen("tcp", hosts.Gateway+":0")
	if err != nil {
		r.t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", &bucket{objects: map[string][]byte{}, parts: map[string][]byte{}})
	mux.HandleFunc("/credentials", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}`, accessKey)
	})

	server := &httptest.Server{
		Listener: listener,
		Config:   &http.Server{Handler: mux},
		TLS:      &tls.Config{Certificates: []tls.Certificate{pair}},
	}
	server.StartTLS()
	r.t.Cleanup(server.Close)
	return server.URL
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)

	b.mu.Lock()
	defer b.mu.Unlock()

	key := strings.TrimPrefix(r.URL.Path, "/backups/")
	q := r.URL.Query()
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body))) //nolint:gosec // see above
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))

	switch {
	case err != nil || !strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/"):
		w.WriteHeader(http.StatusForbidden)
	case q.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case q.Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range slices.Sorted(maps.Keys(b.objects)) {
			if strings.HasPrefix(key, q.Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(b.objects[key]))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case key == "":
		w.WriteHeader(http.StatusNotImplemented)
	case q.Has("uploads"):
		delete(b.parts, key)
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case q.Has("partNumber"):
		b.parts[key] = append(b.parts[key], body...)
	case r.Method == http.MethodPost:
		b.objects[key] = b.parts[key]
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		b.objects[key] = body
	case r.Method == http.MethodDelete:
		if !q.Has("uploadId") {
			delete(b.objects, key)
		}
		w.WriteHeader(http.StatusNoContent)
	case b.objects[key] == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("Content-Length", fmt.Sprint(len(b.objects[key])))
		w.Write(b.objects[key])
	}
}
