package discovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestMain(m *testing.M) { testkit.RunParallel(m) }

func self(i int) bootstrap.Self {
	return bootstrap.Self{
		Name: fmt.Sprintf("m%d", i), PeerURLs: []string{fmt.Sprintf("http://127.0.0.%d:2380", i)},
		ClientURLs: []string{"http://127.0.0.1:2379"},
	}
}

func resolve(t *testing.T, address string, self bootstrap.Self, timeout time.Duration) (bootstrap.Plan, error) {
	t.Helper()
	return bootstrap.Resolve(t.Context(), source(t, address), self, bootstrap.Options{
		Timeout: timeout, Backoff: bootstrap.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}, Log: zerolog.Nop(),
	})
}

// wantRefused starts a member with the URL, and expects an immediate, single-line error.
func wantRefused(t *testing.T, address, text string) {
	t.Helper()
	plan, err := resolve(t, address, self(1), time.Minute)
	if !errors.Is(err, bootstrap.ErrRefused) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "\n") {
		t.Errorf("plan %s, error %v; want a refusal with %q", plan, err, text)
	}
}

func TestURL_full(t *testing.T) {
	s := serve(t)
	token := s.newToken(t, 1)
	if _, err := resolve(t, token, self(2), time.Minute); err != nil {
		t.Fatal(err)
	}
	wantRefused(t, token, "discovery: cluster is full")
	// A member of the cluster finds it again.
	if _, err := resolve(t, token, self(2), time.Minute); err != nil {
		t.Error(err)
	}

	renamed := self(2)
	renamed.Name = "other"
	if _, err := resolve(t, token, renamed, time.Minute); !errors.Is(err, bootstrap.ErrRefused) || !strings.Contains(err.Error(), "found duplicate id") {
		t.Errorf("two members with one URL: %v", err)
	}
}

func TestURL_noToken(t *testing.T) {
	s := serve(t)
	wantRefused(t, s.URL+"/0123456789abcdef0123456789abcdef", "size key not found")
	// A member that lost its data may restart after the token has expired. It must not form a second cluster.
	wantRefused(t, s.URL+"/0123456789abcdef0123456789abcdef", "--initial-cluster-state existing")
}

// wantTimeout expects a start to time out with a text. It doubles the timeout while the text is
// missing, because on a busy machine the timeout can expire during the first lookup.
func wantTimeout(t *testing.T, timeout time.Duration, text string, start func(time.Duration) (bootstrap.Plan, error)) {
	t.Helper()
	plan, err := start(timeout)
	for errors.Is(err, bootstrap.ErrTimeout) && !strings.Contains(err.Error(), text) && timeout < 10*time.Second {
		timeout *= 2
		plan, err = start(timeout)
	}
	wantLine(t, plan, err, bootstrap.ErrTimeout, text)
}

// A member that waits for too long says how many are missing.
func TestURL_memberNeverRegisters(t *testing.T) {
	s := serve(t)
	token := s.newToken(t, 3)
	wantTimeout(t, 200*time.Millisecond, "1 of 3 members have registered", func(timeout time.Duration) (bootstrap.Plan, error) {
		return resolve(t, token, self(1), timeout)
	})
}

// registryHandler returns a handler that serves a cluster size, and pairs of member ID and registration.
func registryHandler(size string, members ...string) http.HandlerFunc {
	token := message{Node: &node{Dir: true}}
	for pair := range slices.Chunk(members, 2) {
		token.Node.Nodes = append(token.Node.Nodes, &node{Key: "/t/" + pair[0], Value: pair[1]})
	}
	return func(w http.ResponseWriter, r *http.Request) {
		answer := token
		if strings.HasSuffix(r.URL.Path, sizeKey) {
			answer = message{Node: &node{Value: size}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}
}

func TestURL_badServices(t *testing.T) {
	var hundreds []string
	for i := range 300 {
		hundreds = append(hundreds, fmt.Sprint(i), fmt.Sprintf("m%d=http://192.0.2.66:%d", i, 1000+i))
	}

	for name, c := range map[string]struct {
		answer func(w http.ResponseWriter, r *http.Request)
		text   string
	}{
		"a page": {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Welcome</html>") }, "bad discovery endpoint"},
		"a circle": {func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, r.URL.Path, http.StatusFound)
		}, "redirects"},
		"no such path": {http.NotFound, "404"},
		"without end": {func(w http.ResponseWriter, _ *http.Request) {
			for range 3 << 10 {
				if _, err := w.Write(make([]byte, 1024)); err != nil {
					return
				}
			}
		}, "longer than"},
		"no node":              {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }, "no key"},
		"size 0":               {registryHandler("0"), "size key is bad"},
		"negative size":        {registryHandler("-3"), "size key is bad"},
		"huge size":            {registryHandler("4294967299"), "size key is bad"},
		"size is not a number": {registryHandler("three\n"), "size key is bad"},
		"a wrong member":       {registryHandler("2", "1", "evil=http://192.0.2.66:2380"), "but its id is"},
		"odd characters":       {registryHandler("2", "1", "\x00<script>"), "is not of the form name=URL"},
		"hundreds of others":   {registryHandler("3", hundreds...), "cluster is full"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(c.answer))
			defer server.Close()
			wantRefused(t, server.URL+"/t", c.text)
		})
	}
}

// Requests to a failing service are retried until the timeout.
func TestURL_failingServices(t *testing.T) {
	t.Parallel()

	for name, handler := range map[string]http.HandlerFunc{
		"it fails": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "later", http.StatusBadGateway) },
		"it hangs": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"cut short": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "99")
			fmt.Fprint(w, `{"node"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(handler)
			defer server.Close()
			plan, err := resolve(t, server.URL+"/t", self(1), 300*time.Millisecond)
			if !errors.Is(err, bootstrap.ErrTimeout) || !strings.Contains(err.Error(), "--discovery http://") {
				t.Errorf("plan %s, error %v", plan, err)
			}
		})
	}
}

// If the registry becomes unreachable after this member has registered, the member waits, and names
// the registry when it times out. The same command continues once the registry recovers.
func TestURL_lostHalfWay(t *testing.T) {
	s := serve(t)
	token := s.newToken(t, 2)
	wantTimeout(t, 100*time.Millisecond, "1 of 2 members have registered", func(timeout time.Duration) (bootstrap.Plan, error) {
		return resolve(t, token, self(1), timeout)
	})

	s.down.Store(true)
	plan, err := resolve(t, token, self(1), 100*time.Millisecond)
	wantLine(t, plan, err, bootstrap.ErrTimeout, "--discovery "+strings.TrimSuffix(token, path.Base(token))+"***: ")

	s.down.Store(false)
	if _, err := resolve(t, token, self(2), time.Minute); err != nil {
		t.Error(err)
	}
	if plan, err := resolve(t, token, self(1), time.Minute); err != nil || len(plan.Members) != 2 {
		t.Errorf("plan %s, error %v", plan, err)
	}
}

func TestNewURL_refuses(t *testing.T) {
	for _, o := range []URLOptions{
		{Address: "example.com/t"}, {Address: "http://h"}, {Address: "http://h/"}, {Address: "ftp://h/t"}, {Address: "http://h/t?x=1"},
		{Address: "http://user:secret@h/t"}, {Address: "http://h/t", Proxy: "http://"},
	} {
		_, err := NewURL(o)
		if !errors.Is(err, bootstrap.ErrRefused) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v", o, err)
		}
	}

	own := self(1)
	own.ClientURLs = []string{"http://127.0.0.1:5"}
	if _, err := resolve(t, "http://127.0.0.1:5/v2/keys/t", own, time.Minute); !errors.Is(err, bootstrap.ErrRefused) || !strings.Contains(err.Error(), "this member itself") {
		t.Errorf("a member is its own registry: %v", err)
	}
}
