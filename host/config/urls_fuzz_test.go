package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// Accepted URLs are sorted, have no user, and are read the same after they were printed.
func FuzzParseURLs(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{"https://b:2379, http://a:2379,", "http://[fd00::1%25eth0]:0", "unix:///run/a,unixs://c:1", "https://root:secret@a:1", "http://[fd00::1%25é]:1"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, list string) {
		urls, err := ParseURLs(list)
		if err != nil {
			return
		}
		for _, u := range urls {
			if u.User != nil || (!IsSocket(u) && (u.Port() == "" || !strings.HasPrefix(u.Scheme, "http"))) {
				t.Errorf("accepted %q", &u)
			}
		}

		again, err := ParseURLs(urls.String())
		if err != nil || again.String() != urls.String() || !slices.IsSorted(urls.Strings()) {
			t.Errorf("%q became %q, %v", urls, again, err)
		}
	})
}
