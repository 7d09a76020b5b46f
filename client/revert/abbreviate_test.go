package revert

import (
	"slices"
	"strings"
	"testing"
)

func TestAbbreviate_omitsOnlyUnchangedText(t *testing.T) {
	const omitted = "[... 970 unchanged characters ...]"
	long := strings.Repeat("é", 1000)
	near := strings.Repeat("é", contextRunes)
	for name, c := range map[string]struct{ before, after, wantBefore, wantAfter string }{
		"short":     {"a=1", "a=2", "a=1", "a=2"},
		"middle":    {long + "1" + long, long + "2" + long, omitted + near + "1" + near + omitted, omitted + near + "2" + near + omitted},
		"appended":  {long, long + "é", omitted + near, omitted + near + "é"},
		"both ends": {"1" + long + "1", "2" + long + "2", "1" + long + "1", "2" + long + "2"},
	} {
		diff := Diff([]string{c.before}, []string{c.after})
		Abbreviate(diff)
		if want := []Line{{'-', c.wantBefore}, {'+', c.wantAfter}}; !slices.Equal(diff, want) {
			t.Errorf("%s: got %q, want %q", name, diff, want)
		}
	}
}
