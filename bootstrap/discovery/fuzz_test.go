package discovery

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// memoryKeeper is a Keeper without a file.
type memoryKeeper struct{ r *registry.Registry }

func (k *memoryKeeper) View(context.Context) (*registry.View, error) { return k.r.View(), nil }
func (k *memoryKeeper) Changed() <-chan struct{}                     { return nil }

func (k *memoryKeeper) Apply(_ context.Context, cmd []byte) error {
	defer k.r.Freeze()
	return k.r.Apply(cmd)
}

// submit passes a form to a service. It returns nil for a request that net/http would reject.
func submit(t *testing.T, s *Service, method, target, form string) (*http.Request, *httptest.ResponseRecorder) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a wait returns at once
	r, err := http.NewRequestWithContext(ctx, method, "http://registry.invalid/"+target, strings.NewReader(form))
	if err != nil {
		return nil, nil
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return r, w
}

// No request causes a server error. One that is refused or only reads changes nothing, and a
// registration is stored as it was sent.
func FuzzService_form(tf *testing.F) {
	f := testfuzz.New(tf, 400)
	db, err := bbolt.Open(filepath.Join(f.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		f.Fatal(err)
	}
	defer db.Close()

	methods := []string{http.MethodPut, http.MethodGet, http.MethodDelete, http.MethodPost}
	f.Add(uint8(0), "v2/keys/token/b2?prevExist=false", "value=m2%3Dhttp%3A%2F%2Fb%3A2380")
	f.Add(uint8(0), "other/_config/size", "value=5&prevExist=false")
	f.Add(uint8(1), "token?wait=true&waitIndex=1", "")
	f.Add(uint8(2), "token/a1", "")
	f.Add(uint8(3), "new?size=3", "size=64")

	f.Fuzz(func(t *testing.T, method uint8, target, form string) {
		k := &memoryKeeper{}
		if err := db.View(func(tx *bbolt.Tx) (err error) { k.r, err = registry.Open(tx); return err }); err != nil {
			t.Fatal(err)
		}
		s := NewService(k, 0, zerolog.Nop())
		submit(t, s, http.MethodPut, "token/_config/size", "value=3")
		submit(t, s, http.MethodPut, "token/a1", "value=m1")

		before := k.r.View().Index()
		r, w := submit(t, s, methods[int(method)%len(methods)], target, form)
		if r == nil {
			return
		}

		refused := w.Code >= http.StatusBadRequest
		creates := r.URL.Path == "/new"
		onlyReads := r.Method == http.MethodGet && !creates
		unexpectedWrite := (refused || onlyReads) && k.r.View().Index() != before
		if w.Code >= http.StatusInternalServerError || unexpectedWrite {
			t.Fatalf("status %d at index %d, which was %d: %s", w.Code, k.r.View().Index(), before, w.Body)
		}

		for _, token := range k.r.View().Tokens() {
			if token.GetSize() < 1 || token.GetSize() > registry.MaxSize || slices.Contains(strings.Split(token.GetPath(), "/"), "..") {
				t.Errorf("stored %v", token)
			}
		}

		if r.Method == http.MethodPut && !refused && !creates && !strings.Contains(r.URL.Path, sizeKey) {
			var m message
			_, w = submit(t, s, http.MethodGet, r.URL.EscapedPath()[1:], "")
			if err := json.Unmarshal(w.Body.Bytes(), &m); err != nil || m.Node == nil || m.Node.Value != r.FormValue("value") {
				t.Errorf("read back: %s", w.Body)
			}
		}
	})
}

// cannedRegistry responds without a network.
type cannedRegistry struct{ size, members string }

func (c cannedRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	body := c.members
	if strings.HasSuffix(r.URL.Path, sizeKey) {
		body = c.size
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
}

// Whatever a registry responds, the result is a cluster with unique names, or an error of one printable line.
func FuzzLookup_response(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	const address, size = "http://registry.invalid/token", `{"node":{"value":"2"}}`
	self := bootstrap.Self{Name: "a", PeerURLs: []string{"http://a:2380"}}
	members := func(secondID string) string {
		return fmt.Sprintf(`{"node":{"dir":true,"nodes":[{"key":"/token/%s","value":"a=http://a:2380","createdIndex":2},{"key":"/token/%s","value":"b=http://b:2380","createdIndex":3}]}}`,
			memberID(self.PeerURLs, address), secondID)
	}

	f.Add(size, members(memberID([]string{"http://b:2380"}, address)))
	f.Add(size, members(`\u001b[2J\n`))
	f.Fuzz(func(t *testing.T, size, members string) {
		u, err := NewURL(URLOptions{Address: address})
		if err != nil {
			t.Fatal(err)
		}
		u.client.Transport = cannedRegistry{size, members}

		a, err := u.Lookup(t.Context(), self)
		if err != nil {
			if strings.ContainsFunc(err.Error(), unicode.IsControl) {
				t.Errorf("error %q", err)
			}
			return
		}

		names := map[string]bool{}
		for _, p := range a.Peers {
			names[p.Name] = len(p.PeerURLs) > 0
		}
		unexplainedAbsence := a.Self < 0 && len(a.Missing) == 0
		wrongSelf := a.Self >= 0 && !slices.Equal(a.Peers[a.Self].PeerURLs, self.PeerURLs)
		if len(names) != len(a.Peers) || len(names) > bootstrap.MaxPeers || wrongSelf || unexplainedAbsence {
			t.Errorf("answer %+v", a)
		}
	})
}
