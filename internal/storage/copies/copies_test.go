package copies

import "testing"

func TestFind(t *testing.T) {
	all := []Rejection{{Member: 2, Copy: "x", Original: "y"}, {Member: 1, Copy: "c", Original: "o"}}
	for starts, want := range map[string]bool{
		"a,c":     true,
		"a,c,d":   true, // the copy has restarted
		"a,o,c":   true, // copied while the original ran
		"a,o,c,d": true,
		"a,o":     false,
		"a,o,p":   false,
		"a,c,o":   false, // the original descends from the copy
		"a,cc":    false,
		"a,x":     false, // of another member
		"":        false,
	} {
		if r, got := Find(all, 1, starts); got != want || (got && r != all[1]) {
			t.Errorf("%q: %+v, %v", starts, r, got)
		}
	}
}

func TestCurrent(t *testing.T) {
	for starts, want := range map[string]string{"": "", "a": "a", "a,b,cd": "cd"} {
		if got := Current(starts); got != want {
			t.Errorf("%q: %q, want %q", starts, got, want)
		}
	}
}
