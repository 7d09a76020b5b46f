package keys

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// The words of a line stay the same when they are quoted, and a comparison is of the key in the line.
func FuzzTxn_line(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{`put "a b\x00" 'c "d' --lease=1`, `mod("key") > "0"`, "value(`k`) != \"\\u00e9\"", `lease("k") = "694d"`} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, line string) {
		words, _ := splitQuoted(line)
		var quoted []string
		for _, word := range words {
			quoted = append(quoted, strconv.Quote(word))
		}
		if again, err := splitQuoted(strings.Join(quoted, " ")); err != nil || !slices.Equal(again, words) {
			t.Errorf("%q became %q, %v", words, again, err)
		}

		literal := utf8.ValidString(line) && !strings.ContainsAny(line, "\\\r") // Go's rules for quotes change nothing
		if c, err := parseCompare(line); err == nil && literal && !strings.Contains(line, string(c.KeyBytes())) {
			t.Errorf("compares the key %q", c.KeyBytes())
		}
	})
}
