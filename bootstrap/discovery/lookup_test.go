package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
)

// lookup makes one lookup at s, whatever host the address names.
func (s *testServer) lookup(t *testing.T, address string, self bootstrap.Self) (bootstrap.Answer, error) {
	t.Helper()
	u, err := NewURL(URLOptions{Address: address, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, s.Listener.Addr().String())
	}})
	if err != nil {
		t.Fatal(err)
	}
	return u.Lookup(t.Context(), self)
}

// registerAs registers member i as etcd and earlier versions do: with the URL as it is spelled.
func (s *testServer) registerAs(t *testing.T, token, address string, i int) {
	t.Helper()
	m := self(i)
	path := fmt.Sprintf("/%s/%x?prevExist=false", token, bootstrap.MemberID(m.PeerURLs, address))
	if status, text := s.do(t, http.MethodPut, path, "value="+url.QueryEscape(m.Name+"="+m.PeerURLs[0])); status != http.StatusCreated {
		t.Fatal(status, text)
	}
}

func TestURL_spellings(t *testing.T) {
	s := serve(t)
	forms := []string{
		"http://d.test/%s", "http://d.test/%s/", "http://d.test:80/%s", "http://d.test./%s", "HTTP://D.Test:080//%s//",
	}
	newToken := func(size int) string { return base(s.newToken(t, size)) }
	// Each member uses its own spelling of the URL. The first round registers them, and in the second none is missing.
	expectSameToken := func(token, want string, members ...string) {
		t.Helper()
		for round := range 2 {
			for i, form := range members {
				a, err := s.lookup(t, fmt.Sprintf(form, token), self(i+1))
				if err != nil || a.Self != i || a.Token != fmt.Sprintf(want, token) || (round == 1 && len(a.Missing) > 0) {
					t.Errorf("member %d of %q: %+v, %v; want the token %s", i, members, a, err, want)
				}
			}
		}
	}

	expectSameToken(newToken(5), forms[0], forms...)
	expectSameToken(newToken(2), forms[1], forms[1], forms[4])
	expectSameToken(newToken(2), forms[0], forms[4], forms[2])

	// Two members have registered at the same time. Each is restarted with another spelling.
	token := newToken(2)
	s.registerAs(t, token, fmt.Sprintf(forms[2], token), 1)
	s.registerAs(t, token, fmt.Sprintf(forms[1], token), 2)
	expectSameToken(token, forms[2], forms[0], forms[3])

	// The IDs of a cluster that an earlier version began stay the same, however it spelled the URL.
	for _, form := range forms {
		token := newToken(2)
		s.registerAs(t, token, fmt.Sprintf(form, token), 1)
		expectSameToken(token, form, form, form)
	}
}

func TestURL_redirectKeepsThePut(t *testing.T) {
	s := serve(t)
	for _, status := range []int{301, 302, 303, 307, 308} {
		target := s.URL
		// Put two redirects in front of the service.
		for range 2 {
			next := target
			hop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, next+r.URL.RequestURI(), status)
			}))
			t.Cleanup(hop.Close)
			target = hop.URL
		}
		a, err := source(t, target+"/"+base(s.newToken(t, 1))).Lookup(t.Context(), self(1))
		if err != nil || a.Self != 0 {
			t.Errorf("status %d: %+v, %v", status, a, err)
		}
	}
}

// Registrations that cannot become a cluster are refused at once, with advice that works.
func TestURL_conflictsNeedANewToken(t *testing.T) {
	s := serve(t)
	for text, second := range map[string]bootstrap.Self{
		`named "m1"`:    {Name: "m1", PeerURLs: self(2).PeerURLs},
		"duplicate url": {Name: "m2", PeerURLs: append(self(1).PeerURLs, self(2).PeerURLs...)},
	} {
		token := s.newToken(t, 3)
		if _, err := s.lookup(t, token, self(1)); err != nil {
			t.Fatal(err)
		}

		for _, m := range []bootstrap.Self{second, self(1)} {
			_, err := s.lookup(t, token, m)
			if !errors.Is(err, bootstrap.ErrRefused) || !strings.Contains(err.Error(), text) || !strings.Contains(err.Error(), "new token") {
				t.Errorf("%s: %v", text, err)
			}
		}
	}

	token := s.newToken(t, 2)
	if _, err := s.lookup(t, token, self(1)); err != nil {
		t.Fatal(err)
	}
	if _, err := resolve(t, token, self(2), time.Minute); err != nil {
		t.Errorf("after following the advice: %v", err)
	}
}

func TestURL_notFoundNamesTheFlag(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	wantRefused(t, server.URL+"/v2/keys/discovery/t", "--enable-discovery")
}

func TestURL_chooserComesBeforeTheRegistration(t *testing.T) {
	s := serve(t)
	token := s.newToken(t, 2)
	var seen bootstrap.Registry
	lookup := func(m bootstrap.Self, refusal error) (bootstrap.Answer, error) {
		configured := self(9)
		configured.Choose = func(r bootstrap.Registry) (bootstrap.Self, error) {
			seen = r
			return m, refusal
		}
		return source(t, token).Lookup(t.Context(), configured)
	}

	notYet := errors.New("not yet")
	if _, err := lookup(self(1), notYet); !errors.Is(err, notYet) || errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("got %v, want an error that is retried", err)
	}
	if a, err := lookup(self(2), nil); err != nil || len(a.Peers) != 1 || a.Peers[0].Name != "m2" {
		t.Errorf("got %+v, %v; want only the chosen member", a, err)
	}

	_, err := lookup(self(1), nil)
	if err != nil || !seen.Local || !seen.ReachedFrom.IsLoopback() || seen.Size != 2 || len(seen.Members) != 1 {
		t.Errorf("the chooser saw %+v, %v", seen, err)
	}
}

func TestIsLocal_spellings(t *testing.T) {
	for address, want := range map[string]bool{
		"http://localhost:8087/t": true, "http://LocalHost./t": true, "https://[::1]:1": true, "http://0.0.0.0:8087/t": true,
		"127.0.0.2:2379": true, "localhost:2379": true, "unix:///run/s": true,
		"http://d.test/t": false, "10.0.0.1:2379": false, "unix.test:2379": false,
	} {
		if got := isLocal(address); got != want {
			t.Errorf("%s: got %t", address, got)
		}
	}
}
