package kv

import (
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
)

// Separators are ordered like strings, even if their heads are equal, truncated or padded. To provoke those cases, the keys
// use a small alphabet that includes zero, and share prefixes of many lengths.
func TestSeparators_below(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	randomString := func(maxLen int) string {
		b := make([]byte, rnd.IntN(maxLen+1))
		for i := range b {
			b[i] = "\x00\x01a\xff"[rnd.IntN(4)]
		}
		return string(b)
	}

	for range 3000 {
		prefix := randomString(12 + 40*rnd.IntN(2))
		var keys []string
		for range rnd.IntN(innerMax) {
			keys = append(keys, prefix+randomString(12))
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)

		s := newSeparators(nil)
		for _, i := range rnd.Perm(len(keys)) {
			s = s.with(s.childIndex([]byte(keys[i])), keys[i])
		}
		if !slices.Equal(s.keys, keys) {
			t.Fatalf("inserted %q, has %q", keys, s.keys)
		}

		if len(keys) > 0 {
			i := rnd.IntN(len(keys))
			left, right := s.split(i)
			if !slices.Equal(left.keys, keys[:i]) || !slices.Equal(right.keys, keys[i+1:]) {
				t.Fatalf("%q divided at %d: %q and %q", keys, i, left.keys, right.keys)
			}
			if got := left.join(keys[i], right); !slices.Equal(got.keys, keys) {
				t.Fatalf("%q joined: %q", keys, got.keys)
			}
			s = s.without(i)
			keys = slices.Delete(keys, i, i+1)
		}

		probes := append([]string{"", prefix, "\xff\xff\xff", randomString(24), prefix[:len(prefix)/2], prefix[:len(prefix)/2] + randomString(30)}, keys...)
		for range 20 {
			probes = append(probes, prefix+randomString(12))
		}
		for _, k := range probes {
			want := sort.Search(len(keys), func(i int) bool { return k < keys[i] })
			if got := s.childIndex([]byte(k)); got != want {
				t.Fatalf("%q is below %d of %q, want %d", k, got, keys, want)
			}
		}
	}
}
