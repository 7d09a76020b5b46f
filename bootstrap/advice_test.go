package bootstrap

import (
	"strings"
	"testing"
)

// For common mistakes the advice is the corrected URL.
func TestURLAdvice(t *testing.T) {
	for text, want := range map[string]string{
		"http://fd00::1:2380":                 "as in http://[fd00::1]:2380",
		"http://fd00::abcd":                   "as in http://[fd00::abcd]:2380",
		"https://::1:2380":                    "as in https://[::1]:2380",
		"10.0.0.1:2380":                       "use scheme://host:port, as in http://10.0.0.1:2380",
		"m1.example.com":                      "as in http://m1.example.com:2380",
		"http:/m1:2380":                       "as in http://m1:2380",
		"https//m1:2380":                      "as in https://m1:2380",
		`"http://m1:2380"`:                    "as in http://m1:2380",
		"http：//m1:2380":                      "it contains the full-width character ： (U+FF1A): use :",
		"http://m1:2380，http://m2:2380":       "it contains the full-width character ， (U+FF0C): use ,",
		"http://m1:2380 http://m2:2380":       "separate URLs with commas",
		"http://m1:2380;http://m2:2380":       "separate URLs with commas",
		"http://me:hunter2@m1:2380:1":         "as in " + exampleURL,
		"":                                    "as in " + exampleURL,
		"http://%%%":                          "as in " + exampleURL,
		strings.Repeat(":", 40) + "http://a ": "as in " + exampleURL,
	} {
		if got := URLAdvice(text); !strings.HasSuffix(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// A pasted list is either parsed, or the error says how to correct it.
func TestParseInitialCluster_pasted(t *testing.T) {
	peers, err := ParseInitialCluster(" a = http://m1:1, b =http://m2:1 ,\n")
	if err != nil || len(peers) != 2 || peers[0].Name != "a" || peers[1].Name != "b" {
		t.Errorf("spaces: %+v, %v", peers, err)
	}

	for text, want := range map[string]string{
		`"a=http://m1:1,b=http://m2:1"`: "remove them",
		"a=http://fd00::1:2380":         "as in http://[fd00::1]:2380",
		"a＝http://m1:1":                 "(U+FF1D): use =",
		"a=https://m1":                  "as in https://m1:2380",
		"a=m1:2380":                     "as in http://m1:2380",
		"a=http://m1:1，b=http://m2:1":   "(U+FF0C): use ,",
		"a=http://m1:1 b=http://m2:1":   "separate URLs with commas",
		"a=http://m1:1,http://m1:2":     "put the member's name before each URL",
	} {
		_, err := ParseInitialCluster(text)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--initial-cluster") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}

	for _, text := range []string{"http://me:hunter2@m1:1", "'a=http://me:hunter2@m1:1'", "a b=http://me:hunter2@m1:1", "a=http://me:hunter2@m1:1"} {
		if _, err := ParseInitialCluster(text); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
