package contexts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// An accepted context has a location, its directory's name and no password, and is read the same after a
// rewrite. An error does not quote a password.
func FuzzGet(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	s := Store{f.TempDir()}
	socket := regexp.MustCompile(`^unixs?:`)
	dir, err := s.FilesDir("prod")
	if err != nil || os.MkdirAll(dir, 0o700) != nil {
		f.Fatalf("cannot create %s: %v", dir, err)
	}

	f.Add(`{"name":"../other","endpoints":["https://a.example:2379","unix:///run/a@b"],"cacert":"/ca.pem","user":"alice"}`)
	f.Add(`{"discovery_srv":"example.com","user":"alice:hunter2"}`)
	f.Add(`{"endpoints":["https://alice:hunter2@a.example:2379"]}`)
	f.Add(`{"endpoints":["unixadmin:hunter2@a.example:2379"]}`)

	f.Fuzz(func(t *testing.T, text string) {
		get := func(text string) (Context, string, error) {
			if err := os.WriteFile(filepath.Join(dir, settingsFile), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			c, err := s.Get("prod")
			encoded, _ := json.Marshal(c)
			return c, string(encoded), err
		}

		c, encoded, err := get(text)
		if err != nil {
			if strings.Contains(err.Error(), "hunter2") {
				t.Error(err)
			}
			return
		}

		if c.Name != "prod" || c.Location() == "" || strings.Contains(c.User, ":") {
			t.Errorf("accepted %+v", c)
		}
		for _, e := range c.Endpoints {
			if e == "" || (strings.Contains(e, "@") && !socket.MatchString(e)) {
				t.Errorf("accepted the endpoint %q", e)
			}
		}

		if _, reencoded, err := get(encoded); err != nil || reencoded != encoded {
			t.Errorf("%s became %s, %v", encoded, reencoded, err)
		}
	})
}
