package discovery

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
)

// testServer is a running service with its own file. A test can make it unreachable.
type testServer struct {
	*httptest.Server
	service *Service
	file    *File
	down    atomic.Bool
}

func serve(t *testing.T) *testServer {
	t.Helper()
	file, err := OpenFile(filepath.Join(t.TempDir(), "registry"))
	if err != nil {
		t.Fatal(err)
	}

	s := &testServer{file: file, service: NewService(file, 0, zerolog.Nop())}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.down.Load() {
			panic(http.ErrAbortHandler) // the connection breaks
		}
		s.service.ServeHTTP(w, r)
	}))

	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
		if err := file.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// do sends a request and returns the status and body of the response.
func (s *testServer) do(t *testing.T, method, path, form string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader(form))
	if err != nil {
		t.Fatal(err)
	}
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// newToken creates a token as a user would, and returns its URL.
func (s *testServer) newToken(t *testing.T, size int) string {
	t.Helper()
	status, text := s.do(t, http.MethodGet, fmt.Sprintf("/new?size=%d", size), "")
	if status != http.StatusOK || !strings.HasPrefix(text, s.URL+"/") {
		t.Fatalf("/new answers %d %q", status, text)
	}
	return text
}

func source(t *testing.T, address string) *URL {
	t.Helper()
	u, err := NewURL(URLOptions{Address: address})
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func TestURL_forming(t *testing.T) {
	t.Parallel()
	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		s := serve(t)
		token := s.newToken(t, len(world.Peers))
		return bootstraptest.Place{
			Source: func(t *testing.T) bootstrap.Source { return source(t, token) },
			Down:   func() { s.down.Store(true) },
			Up:     func() { s.down.Store(false) },
		}
	})
}

// The keys are those of etcd's v2 API, whose clients and tutorials use them.
func TestService_keys(t *testing.T) {
	s := serve(t)

	for _, step := range []struct {
		method, path, form string
		status             int
		has                string
	}{
		{"GET", "/v2/keys/discovery/t1/_config/size", "", 404, `"errorCode":100`},
		{"PUT", "/v2/keys/discovery/t1/_config/size", "value=3", 201, `"action":"set","node":{"key":"/discovery/t1/_config/size","value":"3"`},
		{"PUT", "/v2/keys/discovery/t1/_config/size", "value=3", 200, `"prevNode":{"key":"/discovery/t1/_config/size","value":"3"`},
		{"PUT", "/v2/keys/discovery/t1/_config/size?prevExist=true", "value=3", 200, `"action":"update"`},
		{"PUT", "/v2/keys/discovery/t1/_config/size?prevExist=false", "value=4", 412, `"errorCode":105`},
		{"PUT", "/v2/keys/discovery/t2/_config/size?prevExist=true", "value=3", 404, `"errorCode":100`},
		{"GET", "/v2/keys/discovery/t1/_config/size", "", 200, `"action":"get","node":{"key":"/discovery/t1/_config/size","value":"3"`},
		{"GET", "/v2/keys/discovery/t1", "", 200, `"dir":true`},
		{"PUT", "/v2/keys/discovery/t1/a1?prevExist=false", "value=m1%3Dhttp%3A%2F%2F127.0.0.1%3A1", 201, `"action":"create"`},
		{"PUT", "/v2/keys/discovery/t1/a1?prevExist=false", "value=other%3Dhttp%3A%2F%2F127.0.0.1%3A1", 412, `"errorCode":105`},
		{"GET", "/v2/keys/discovery/t1/?recursive=true", "", 200, `"nodes":[{"key":"/discovery/t1/a1","value":"m1=http://127.0.0.1:1"`},
		{"GET", "/v2/keys/discovery/t1/a1?wait=true&waitIndex=2", "", 200, `"value":"m1=http://127.0.0.1:1"`},
		{"PUT", "/v2/keys/discovery/t1/_config/size", "value=5", 412, `"errorCode":105`},
		{"DELETE", "/v2/keys/discovery/t1/a1", "", 200, `"action":"delete"`},
		{"DELETE", "/v2/keys/discovery/t1?recursive=true", "", 200, `"action":"delete"`},
		{"GET", "/v2/keys/discovery/t1", "", 404, `"message":"Key not found"`},
		{"PUT", "/v2/keys/discovery/t2/_config/size?prevExist=false", "value=3", 201, `"action":"create"`},
		{"PUT", "/v2/keys/discovery/t2/a1", "value=m1%3Dhttp%3A%2F%2F127.0.0.1%3A1", 201, `"action":"set"`},
		{"PUT", "/v2/keys/mykey", "value=this+is+awesome", 400, "errorCode"},
		{"POST", "/v2/keys/discovery/t1", "value=1", 405, "GET, PUT and DELETE"},
	} {
		status, text := s.do(t, step.method, step.path, step.form)
		if status != step.status || !strings.Contains(text, step.has) {
			t.Errorf("%s %s %s answers %d %s; want %d with %s", step.method, step.path, step.form, status, text, step.status, step.has)
		}
	}
}

// GHSA-9gp7-6833-wv89: a negative size of a cluster stopped etcd with a panic.
func TestGHSA9gp76833wv89_clusterSize(t *testing.T) {
	s := serve(t)
	for _, size := range []string{"0", "-1", "65", "4294967299", "99999999999999999999", "three", "3.0", "%00", "٣"} {
		if status, text := s.do(t, http.MethodGet, "/new?size="+url.QueryEscape(size), ""); status != http.StatusBadRequest || strings.Count(text, "\n") > 1 {
			t.Errorf("/new?size=%s answers %d %q", size, status, text)
		}
		if status, _ := s.do(t, http.MethodPut, "/v2/keys/t/_config/size", "value="+url.QueryEscape(size)); status != http.StatusBadRequest {
			t.Errorf("size %s was accepted: %d", size, status)
		}
		// A member also rejects such a size if a registry returns it.
		badRegistry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(message{Action: "get", Node: &node{Key: "/t", Value: size, Dir: true}})
		}))
		wantRefused(t, badRegistry.URL+"/t", "size key is bad")
		badRegistry.Close()
	}
}

// Tokens survive a kill, because they are written to the file before the response is sent.
func TestFile_reopened(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "registry")
	for i := range 3 {
		f, err := OpenFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := OpenFile(path); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("two services share a file: %v", err)
		}

		s := NewService(f, time.Hour, zerolog.Nop())
		if err := s.setSize(t.Context(), fmt.Sprint("t", i), 3); err != nil {
			t.Fatal(err)
		}
		view, err := f.View(t.Context())
		if err != nil || len(view.Tokens()) != i+1 {
			t.Errorf("tokens %v, %v after %d starts", view.Tokens(), err, i+1)
		}

		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
