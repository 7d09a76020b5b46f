package duration

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// Parse agrees with package time, never overflows, and reads what it returns.
func FuzzParse(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{"500ms", "1d12h", "-1.5w", "292y", "291y52w", ".5d", "30"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := Parse(text)
		if want, errTime := time.ParseDuration(text); errTime == nil && (err != nil || d != want) {
			t.Fatalf("got %v, %v, want %v", d, err, want)
		}
		if d != 0 && (err != nil || d < 0 != strings.HasPrefix(text, "-")) {
			t.Errorf("got %v, %v", d, err)
		}
		if again, err := Parse(d.String()); err != nil || again != d {
			t.Errorf("%v became %v, %v", d, again, err)
		}
	})
}
