package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// Retention deletes what has the name of a backup, so only the one spelling of a name is accepted.
func FuzzParseName(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	n := Name{Cluster: 0xabc, Member: 7, Time: time.Unix(1900000000, 0), Revision: 12345}
	f.Add(n.String())
	n.Encrypted = true
	n.Upgraded = true
	n.Incarnation = strings.Repeat("0f", 16)
	f.Add(n.String())
	n.Index = 77
	n.Keys = "abcdefgh_01234567"
	f.Add(n.String())
	f.Fuzz(func(t *testing.T, text string) {
		if n, ok := ParseName(text); ok && (n.String() != text || n.Revision < 0 || strings.ContainsAny(text, "/\n")) {
			t.Errorf("accepted as %+v", n)
		}
	})
}

// An accepted policy keeps something, and has the numbers that it was given.
func FuzzParseKeep(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{"all", "7d,4w", " 10000w , 1d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		k, err := ParseKeep(text)
		if err == nil && k == (Keep{}) {
			t.Error("the policy keeps nothing")
		}
		for unit, n := range map[string]int{"d": k.Days, "w": k.Weeks} {
			if err == nil && n != 0 && (n < 0 || n > maxKeepPeriods || !strings.Contains(text, fmt.Sprint(n)+unit)) {
				t.Errorf("accepted as %+v", k)
			}
		}
	})
}
