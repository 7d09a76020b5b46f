package auth

import (
	"strings"
	"testing"
)

func TestParsePrefixes_misleading(t *testing.T) {
	for line, refusal := range map[string]string{
		"--readwrite /app/ --read /app/secrets/":  `--read "/app/secrets/" cannot restrict --readwrite "/app/"`,
		"--write /app/log/ --readwrite /app/":     `--write "/app/log/" cannot restrict --readwrite "/app/"`,
		"--read /a/ --write /a/ --read /a/b/":     `--read "/a/b/" cannot restrict --readwrite "/a/"`,
		"--read /a/ --write /a/b/ --read /a/b/c/": `--read "/a/b/c/" cannot restrict --write "/a/b/"`,
		"--read /a/,/b/":                          "commas do not separate prefixes",
		"--read a/,b/":                            "commas do not separate prefixes",
		"--write /a,/b/":                          "commas do not separate prefixes",

		"--read /app/ --readwrite /app/cache/":        "",
		"--read /app/ --write /app/inbox/":            "",
		"--write /app/ --read /app/config/":           "",
		"--read /app/ --read /app/config/":            "",
		"--readwrite /app/ --read /app2/":             "",
		"--readwrite /a/ --read /a/b/ --write /a/b/":  "",
		"--read /ldap/ou=people,dc=example,dc=local/": "",
	} {
		_, err := parsePrefixes(contextOf(t, accessFlags(), strings.Fields(line)), "")
		if (err == nil) != (refusal == "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%s: error %v, want %q", line, err, refusal)
		}
	}
}
