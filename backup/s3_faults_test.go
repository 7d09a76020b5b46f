package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const objectName = "conclave-other.seg"

// PutObject succeeds exactly if the bucket has the content, whatever the responses were.
func TestProviders_lostResponse(t *testing.T) {
	data := content(1000)
	forEachProvider(t, func(t *testing.T, b *bucket, m *mockS3) {
		put := func(data []byte) error {
			return b.PutObject(t.Context(), objectName, bytes.NewReader(data), int64(len(data)))
		}

		m.locked = true
		m.loseOutcome = true
		if err := errors.Join(put(data), put(data)); err != nil {
			t.Error(err)
		}
		if err := put(data[1:]); m.lockCode != "" && (err == nil || !strings.Contains(err.Error(), m.lockCode)) {
			t.Errorf("other content under a locked name: %v", err)
		}

		clear(m.objects)
		b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			resp, err := m.RoundTrip(r)
			if r.Method == http.MethodPut {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return resp, err
		})
		if err := put(data); err != nil {
			t.Errorf("a response that never arrives: %v", err)
		}
	})
}

// An encrypted snapshot that could not be verified is stored again, although its name is locked.
func TestKeeper_lockedAttempt(t *testing.T) {
	staticKeys(t)
	_, public, err := NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		b, m := openMock(t, dialects["GCS"], Access{})
		m.locked = true
		m.denyReads = true
		b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			// Reads are denied until the second upload starts, so only the first upload cannot be verified.
			m.denyReads = m.denyReads && m.started < 2
			return m.RoundTrip(r)
		})

		o := soleLeader(t, &simStore{}, incarnationA)
		o.Store = b
		o.Every = day
		if o.To, err = ParseRecipients([]string{public}); err != nil {
			t.Fatal(err)
		}

		if s := runFor(t, o, time.Hour); s.Failures != 1 || s.Last.At.IsZero() {
			t.Errorf("%+v", s)
		}
	})
}

func TestBucket_regionLookups(t *testing.T) {
	staticKeys(t)
	t.Setenv("AWS_REGION", "")
	b, m := openMock(t, dialects["S3"], Access{})
	var requests []string
	b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
		requests = append(requests, map[bool]string{true: "region", false: r.Method}[r.URL.Query().Has("location")])
		return m.RoundTrip(r)
	})

	check := func(state, want string) {
		t.Helper()
		requests = nil
		var err error
		for range 2 {
			err = b.PutObject(t.Context(), objectName, strings.NewReader(state), int64(len(state)))
		}
		if got := strings.Join(requests, " "); err != nil || got != want {
			t.Errorf("%s: sent %q, want %q: %v", state, got, want, err)
		}
	}

	check("first use", "region PUT PUT")
	check("later", "PUT PUT")
	m.region = "eu-west-2"
	check("moved", "PUT region GET PUT")

	t.Setenv("AWS_SESSION_TOKEN", "renewed")
	if check("new keys", "region PUT PUT"); m.token != "renewed" {
		t.Errorf("the token is %q", m.token)
	}
}

func TestBucket_endpointAsGiven(t *testing.T) {
	staticKeys(t)
	check := func(to, want string) {
		t.Helper()
		store, _, err := Access{dial: dialOnly(t, "")}.OpenStore(to)
		if err != nil {
			t.Fatal(err)
		}

		var hosts []string
		store.(*bucket).transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			hosts = append(hosts, r.URL.Host)
			return new(mockS3).RoundTrip(r)
		})
		if err := store.Delete(t.Context(), sample); err != nil || !slices.Equal(hosts, []string{want}) {
			t.Errorf("%s: requests went to %v, want %s: %v", to, hosts, want, err)
		}
	}

	check("s3://backups", "backups.s3.dualstack.eu-west-1.amazonaws.com")
	check("s3://backups?endpoint=https://s3.amazonaws.com&region=eu-south-1", "backups.s3.eu-south-1.amazonaws.com")
	check("s3://my.backups?endpoint=https://s3.amazonaws.com&region=eu-south-1", "s3.eu-south-1.amazonaws.com")

	for host, withDots := range map[string]bool{
		"s3.eu-west-1.amazonaws.com": true, "s3.dualstack.eu-west-1.amazonaws.com": true, "s3-fips.us-east-1.amazonaws.com": true,
		"bucket.vpce-1a2b-3c4d.s3.eu-west-1.vpce.amazonaws.com": true,
		"s3-eu-west-1.amazonaws.com":                            false, "s3.xx-new-1.amazonaws.com:8443": false,
	} {
		check("s3://backups?endpoint=https://"+host, "backups."+host)
		if withDots {
			check("s3://my.backups?endpoint=https://"+host, host)
		}
	}

	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "https://s3.eu-west-1.amazonaws.com")
		check("s3://backups", "backups.s3.eu-west-1.amazonaws.com")
		t.Setenv(name, "")
	}
}

// pipeListener is a listener whose connections are in memory, so that a real transport runs in fake time.
type pipeListener chan net.Conn

func (p pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipeListener) Close() error   { close(p); return nil }
func (p pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-p; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func TestBucket_slowListing(t *testing.T) {
	staticKeys(t)
	for name, tt := range map[string]struct {
		connect, page time.Duration
		want          error
		within        time.Duration
	}{
		"empty pages":   {0, time.Second, nil, 30 * time.Second},
		"slow pages":    {0, 4 * time.Minute, nil, 2 * time.Hour},
		"no response":   {0, day, errStalled, pageTimeout},
		"no connection": {day, 0, errStalled, 5 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			listener := make(pipeListener)
			pages := 0
			// Each listing has 30 empty pages.
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !pause(r.Context(), tt.page) {
					return
				}
				pages++
				fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%d</NextContinuationToken><NextKeyMarker>%[2]d</NextKeyMarker></ListBucketResult>", pages%30 != 0, pages)
			})}
			go server.Serve(listener)
			defer server.Close()

			store, _, err := Access{dial: func(context.Context, string, string) (net.Conn, error) {
				if !pause(t.Context(), tt.connect) {
					return nil, net.ErrClosed
				}
				clientSide, serverSide := net.Pipe()
				listener <- serverSide
				return clientSide, nil
			}}.OpenStore("s3://backups?endpoint=http://store.invalid")
			if err != nil {
				t.Fatal(err)
			}

			ctx, stop := withStallTimeout(t.Context(), 5*time.Second)
			defer stop()
			began := time.Now()
			if _, err := store.List(ctx); !errors.Is(err, tt.want) || time.Since(began) > tt.within {
				t.Fatalf("%s: %v after %v", name, err, time.Since(began))
			}
			if tt.want != nil {
				return
			}

			b := store.(*bucket)
			c, _ := b.client(t.Context())
			if b.abortStaleUploads(ctx, c, sample); pages != 60 {
				t.Errorf("%s: %d pages of objects and uploads: %v", name, pages, context.Cause(ctx))
			}
			if pause(ctx, 6*time.Second) {
				t.Errorf("%s: the stall timeout is still suspended", name)
			}
		})
	}
}

func TestListFrom(t *testing.T) {
	staticKeys(t)
	b, m := openMock(t, dialects["S3"], Access{}) // it ignores start-after, and has one object on each page
	var queries []string
	b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
		queries = append(queries, r.URL.Query().Get("prefix")+">"+r.URL.Query().Get("start-after"))
		return m.RoundTrip(r)
	})

	d := directory{path: t.TempDir()}
	for _, name := range []string{"conclave-a", "conclave-b1", "conclave-b2", "conclave-b3", "conclave-b4"} {
		m.objects[b.prefix+name] = []byte("x")
		if err := d.PutObject(t.Context(), name, strings.NewReader("x"), 1); err != nil {
			t.Fatal(err)
		}
	}

	for _, l := range []ObjectStore{b, d} {
		var names []string
		err := l.ListFrom(t.Context(), "conclave-b", "conclave-b1", func(name string, _ int64) bool {
			names = append(names, name)
			return len(names) < 2
		})
		if err != nil || !slices.Equal(names, []string{"conclave-b2", "conclave-b3"}) {
			t.Errorf("%T: %v, %v", l, names, err)
		}
	}

	if !slices.Equal(queries, slices.Repeat([]string{"a b/conclave-b>a b/conclave-b1"}, 3)) {
		t.Errorf("requests: %q", queries)
	}
}

func TestBucket_unavailableIsNotMissing(t *testing.T) {
	staticKeys(t)
	b, _ := openMock(t, dialects["S3"], Access{})
	b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		http.NotFound(w, r)
		return w.Result(), nil
	})
	if _, err := b.OpenObject(t.Context(), objectName); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a proxy without a backend: %v", err)
	}

	b.keys = func() (s3Keys, error) { return s3Keys{}, fs.ErrNotExist }
	if _, err := b.OpenObject(t.Context(), objectName); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing credentials file: %v", err)
	}
}

// S3 can send an error with status 200. A restore must not take it for the end of the backups.
func TestBucket_errorInPlaceOfAListing(t *testing.T) {
	staticKeys(t)
	for _, page := range []string{`<?xml version="1.0"?>` + "\n<Error><Code>InternalError</Code></Error>", "<h1>Maintenance</h1>"} {
		synctest.Test(t, func(t *testing.T) {
			b, m := openMock(t, dialects["GCS"], Access{})
			b.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if !r.URL.Query().Has("list-type") {
					return m.RoundTrip(r)
				}
				return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(page)), Request: r}, nil
			})
			if err := b.ListFrom(t.Context(), "", "", func(string, int64) bool { return true }); err == nil {
				t.Errorf("%s is an empty listing", page)
			}
		})
	}
}
