package backup

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/rs/zerolog"
)

// forEachProvider runs a test in fake time with an empty bucket of each provider.
func forEachProvider(t *testing.T, test func(t *testing.T, b *bucket, m *mockS3)) {
	t.Helper()
	staticKeys(t)
	for name, d := range dialects {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, m := openMock(t, d, Access{})
				test(t, b, m)
			})
		})
	}
}

func TestProviders_storeListAndDelete(t *testing.T) {
	large := content(2*defaultPartSize + 1)
	forEachProvider(t, func(t *testing.T, b *bucket, m *mockS3) {
		sizes := []int{1000, defaultPartSize + 1}
		if m.equalParts {
			sizes = []int{defaultPartSize, len(large)}
		}

		// There are two unfinished uploads. Only that of the other member must remain at the end.
		otherMember := sample
		otherMember.Member++
		m.uploads["a"] = &mockUpload{key: b.key(otherMember)}
		m.uploads["b"] = &mockUpload{key: b.key(sample)}

		for i, size := range sizes {
			name := sample
			name.Revision += int64(i)
			// The size is an estimate: encryption adds to it.
			if err := b.Put(t.Context(), name, bytes.NewReader(large[:size]), int64(size-200)); err != nil || !bytes.Equal(m.objects[b.key(name)], large[:size]) {
				t.Fatalf("%d of %d bytes were stored: %v", len(m.objects[b.key(name)]), size, err)
			}
		}
		if (m.downloads > 0) != (m.etag != "") {
			t.Errorf("%d objects were read back", m.downloads)
		}

		if err := b.probe(t.Context(), sample); err != nil || len(m.uploads) != 1 || m.uploads["a"] == nil {
			t.Errorf("unfinished uploads: %v, %v", m.uploads, err)
		}

		for _, want := range []int{2, 1} { // the second deletion finds nothing
			list, err := b.List(t.Context())
			if err := errors.Join(err, b.Delete(t.Context(), sample)); err != nil || len(list) != want {
				t.Errorf("listed %v: %v", list, err)
			}
		}
	})
}

// Put succeeds exactly if the right object exists, and leaves no parts.
func TestProviders_faults(t *testing.T) {
	data := content(1000)
	forEachProvider(t, func(t *testing.T, b *bucket, m *mockS3) {
		var truncated bool
		for fault, tt := range map[string]struct {
			set    *bool
			stored bool
		}{
			"part's response lost": {&m.losePart, true}, "completion's response lost": {&m.loseOutcome, true},
			"object lock": {&m.locked, true}, "minimal permissions": {&m.settingsDeny, true},
			"error with status 200": {&m.failCompletion, false}, "corruption": {&m.corrupt, false}, "truncated source": {&truncated, false},
		} {
			clear(m.objects)
			*tt.set = true
			var from io.Reader = bytes.NewReader(data)
			if truncated {
				from = io.MultiReader(from, iotest.ErrReader(io.ErrUnexpectedEOF))
			}

			err := b.Put(t.Context(), sample, from, 1000)
			*tt.set = false
			object := m.objects[b.key(sample)]
			wrongContent := tt.stored && !bytes.Equal(object, data)
			if (err == nil) != tt.stored || (object != nil) != tt.stored || wrongContent || len(m.uploads) > 0 {
				t.Errorf("%s: %v; %d bytes, %d unfinished uploads", fault, err, len(object), len(m.uploads))
			}
		}
	})
}

// A member warns once if retention frees no space, and does not count that as a failure.
func TestProviders_retention(t *testing.T) {
	forEachProvider(t, func(t *testing.T, b *bucket, m *mockS3) {
		o := soleLeader(t, &simStore{}, incarnationA)
		o.Store = b
		o.Every = day
		o.Keep = Keep{Days: 1}

		check := func(state, want string) {
			t.Helper()
			var log bytes.Buffer
			o.Log = zerolog.New(&log)
			s := runFor(t, o, 2*day)
			notLoggedOnce := want != "" && strings.Count(log.String(), want) != 1
			if s.Failures > 0 || s.RetentionFailure != "" || !matches(s.RetentionWarning, want) || notLoggedOnce {
				t.Errorf("%s: want the warning %q; %+v\n%s", state, want, s, &log)
			}
		}

		check("default", map[bool]string{true: "frees no space"}[m.versioned])
		if m.lockCode != "" {
			m.locked = true
			check("locked", "retention lock")
			m.locked = false
			if check("unlocked", ""); len(m.objects) > 3 {
				t.Errorf("%d backups are left", len(m.objects))
			}
		}

		if m.versioned = !m.noVersioningAPI; m.versioned {
			check("versioned", "frees no space")
		}

		m.settingsDeny = true
		check("minimal permissions", map[bool]string{true: "cannot be read"}[m.versioned && !m.silentVersions])
		m.settingsDeny = false
		o.Keep = Keep{All: true}
		check("keep all", "")
	})
}

// matches reports whether a message contains want, or is empty like want.
func matches(message, want string) bool {
	return (message == "") == (want == "") && strings.Contains(message, want)
}

func TestBucket_lifecycleRules(t *testing.T) {
	staticKeys(t)
	b, m := openMock(t, dialects["B2"], Access{})
	const (
		enabled = "<Status>Enabled</Status>"
		expiry  = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
		keepOne = "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>"
		missing = "frees no space"
	)

	for rule, want := range map[string]string{
		enabled + expiry: "",
		enabled + expiry + "<Filter><Prefix>a b/conclave-</Prefix></Filter>":             "",
		enabled + expiry + "<Prefix>a</Prefix>":                                          "",
		enabled + expiry + "<Prefix>other/</Prefix>":                                     missing,
		enabled + expiry + "<Filter><Prefix>other/</Prefix></Filter>":                    missing,
		enabled + expiry + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>":    missing,
		enabled + expiry + "<Filter><ObjectSizeLessThan>9</ObjectSizeLessThan></Filter>": missing,
		enabled + "<Expiration><Days>7</Days></Expiration>":                              missing,
		"<Status>Disabled</Status>" + expiry:                                             missing,
		"<Action><Delete/></Action><Condition><IsLive>false</IsLive></Condition>":        "not in Amazon's format",
		enabled + strings.Replace(expiry, "Days></", "Days>"+keepOne+"</", 1):            missing,
	} {
		m.rules = "<Rule>" + rule + "</Rule>"
		if got := b.retentionWarning(t.Context()); !matches(got, want) {
			t.Errorf("%s: %q, want %q", rule, got, want)
		}
	}
}

func TestAccess_proxy(t *testing.T) {
	staticKeys(t)
	var hosts []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hosts = append(hosts, r.URL.Host) // empty unless the request is meant for a proxy
		_, _ = io.WriteString(w, "<ListBucketResult/>")
	}))
	defer server.Close()
	t.Setenv("HTTP_PROXY", server.URL)

	open := func(proxy, endpoint string) (Store, error) {
		store, _, err := Access{Proxy: proxy, dial: dialOnly(t, server.Listener.Addr().String())}.OpenStore("s3://backups?endpoint=" + endpoint)
		return store, err
	}

	store, err := open(server.URL, "http://store.invalid")
	if err == nil {
		_, err = store.List(t.Context())
	}
	if err != nil || len(hosts) != 1 || hosts[0] != "store.invalid" {
		t.Errorf("the proxy got requests for %q: %v", hosts, err)
	}

	// Go reads the proxy variables once in a process, so a request would prove nothing.
	for proxy, want := range map[string]bool{"": false, "environment": true} {
		if tr, err := (Access{Proxy: proxy}).transport(true); err != nil || (tr.Proxy != nil) != want {
			t.Errorf("%q: a proxy is used: %v; %v", proxy, !want, err)
		}
	}

	for _, proxy := range []string{"proxy:3128", "http://user:hidden@proxy", "ftp://proxy"} {
		if _, err := open(proxy, server.URL); err == nil || !strings.Contains(err.Error(), "--backup-proxy must be") || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", proxy, err)
		}
	}
	if _, err := open("http://user:hidden@proxy", server.URL); err == nil || !strings.Contains(err.Error(), "both HTTPS_PROXY and HTTP_PROXY") {
		t.Errorf("a proxy with a password: %v", err)
	}

	t.Setenv("NO_PROXY", "direct.invalid")
	for endpoint, advised := range map[string]bool{"http://store.invalid": true, "http://direct.invalid": false, server.URL: false} {
		if store, err = open("", endpoint); err != nil {
			t.Fatal(err)
		}
		store.(*bucket).transport = roundTripFunc(func(*http.Request) (*http.Response, error) {
			return nil, &net.OpError{Op: "dial", Err: errSim}
		})
		synctest.Test(t, func(t *testing.T) {
			if _, err := store.List(t.Context()); err == nil || strings.Contains(err.Error(), "HTTP_PROXY is ignored") != advised {
				t.Errorf("unreachable %s: %v", endpoint, err)
			}
		})
	}
}

func TestAccess_proxyRequiresPassword(t *testing.T) {
	staticKeys(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "auth", http.StatusProxyAuthRequired)
	}))
	defer proxy.Close()
	addr := proxy.Listener.Addr().String()
	for _, endpoint := range []string{"http://store.invalid", "https://store.invalid"} {
		store, _, err := Access{Proxy: proxy.URL, dial: dialOnly(t, addr)}.OpenStore("s3://backups?endpoint=" + endpoint)
		if err == nil {
			_, err = store.List(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), "the proxy "+addr+" returned 407 Proxy Authentication Required") {
			t.Errorf("%s: %v", endpoint, err)
		}
	}
}
