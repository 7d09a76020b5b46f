package token

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// If an audience is configured, only tokens for that audience are accepted, even if others are
// signed with the same key. Otherwise the audience is not checked.
func TestJWT_audience(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	key := []byte("a secret of some length")
	if err := os.WriteFile(file, key, 0o600); err != nil {
		t.Fatal(err)
	}

	parse := func(extraOptions string) *JWT {
		j, err := Parse("jwt,sign-method=HS256,priv-key=" + file + extraOptions)
		if err != nil {
			t.Fatal(err)
		}
		return j
	}
	withAudience := parse(",audience=kv")
	withoutAudience := parse("")

	signed := func(audience any) string {
		c := jwt.MapClaims{"username": "alice", "revision": 7, "exp": time.Now().Add(time.Minute).Unix()}
		if audience != nil {
			c["aud"] = audience
		}
		text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, c).SignedString(key)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}

	for name, c := range map[string]struct {
		token string
		taken bool
	}{
		"issued here":           {issue(t, withAudience, "alice"), true},
		"for this audience":     {signed("kv"), true},
		"for several audiences": {signed([]string{"mail", "kv"}), true},
		"for another service":   {signed("mail"), false},
		"no audience":           {signed(nil), false},
		"for an empty name":     {signed(""), false},
		"a part of the name":    {signed("k"), false},
		"not a name":            {signed(5), false},
	} {
		if id, err := withAudience.Identify("", c.token); (err == nil) != c.taken {
			t.Errorf("%s: %v, %v", name, id, err)
		}
		if id, err := withoutAudience.Identify("", c.token); (err == nil) != (name != "not a name") {
			t.Errorf("%s, without an audience: %v, %v", name, id, err)
		}
	}
}
