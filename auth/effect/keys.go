package effect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// firstKey is the lowest key. As the end of one of etcd's ranges, it means that the range has no end.
const firstKey = "\x00"

// A Span has the keys from From, inclusive, to To, exclusive. If To is empty, it has no end.
type Span struct{ From, To string }

// Keys are ordered spans that neither overlap nor touch.
type Keys []Span

var allKeys = Keys{{From: firstKey}}

// SpanOf returns the span of a permission's key and range_end.
func SpanOf(key, end []byte) Span {
	from := max(string(key), firstKey)
	switch string(end) {
	case "":
		return Span{from, string(key) + "\x00"}
	case firstKey:
		return Span{From: from}
	}
	return Span{from, string(end)}
}

func (s Span) endsAfter(key string) bool { return s.To == "" || s.To > key }

func (s Span) includes(other Span) bool {
	endsInside := s.To == "" || (other.To != "" && other.To <= s.To)
	return s.From <= other.From && endsInside
}

// union merges spans, and reorders the slice.
func union(spans []Span) (keys Keys) {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range spans {
		switch last := len(keys) - 1; {
		case !s.endsAfter(s.From): // it has no keys
		case last < 0 || (keys[last].To != "" && keys[last].To < s.From): // a gap separates it from the last span
			keys = append(keys, s)
		case keys[last].To != "" && s.endsAfter(keys[last].To): // it extends the last span
			keys[last].To = s.To
		}
	}
	return keys
}

// complement returns all other keys.
func (k Keys) complement() (others Keys) {
	from := firstKey
	for _, s := range k {
		if from < s.From {
			others = append(others, Span{from, s.From})
		}
		if s.To == "" {
			return others
		}
		from = s.To
	}
	return append(others, Span{From: from})
}

func (k Keys) without(other Keys) Keys {
	return union(append(k.complement(), other...)).complement()
}

func (k Keys) overlap(s Span) bool {
	return slices.ContainsFunc(k, func(own Span) bool { return own.endsAfter(s.From) && s.endsAfter(own.From) })
}

// isPrefix reports whether To is From with its last byte incremented.
func (s Span) isPrefix() bool {
	last := len(s.From) - 1
	return last >= 0 && s.To == s.From[:last]+string([]byte{s.From[last] + 1})
}

// coversPrefix is isPrefix for any From. A last byte of 0xff cannot be incremented, so an earlier one is.
func (s Span) coversPrefix() bool {
	for strings.HasSuffix(s.From, "\xff") {
		s.From = s.From[:len(s.From)-1]
	}
	return s.isPrefix()
}

// String says in words which keys a span has. web/testdata/ranges.json has the cases that the console shares.
func (s Span) String() string {
	from := term.ShowSpaces(s.From)
	to := term.ShowSpaces(s.To)
	switch {
	case s == allKeys[0]:
		return "all keys"
	case s.To == "":
		return "all keys from " + from + " onward"
	case s.To == s.From+"\x00":
		return from
	case s.From == firstKey:
		return "keys before " + to
	case s.coversPrefix() && strings.HasSuffix(s.From, "/"):
		return "keys under " + from
	case s.coversPrefix():
		return "keys with prefix " + from
	}
	return "keys from " + from + " up to but excluding " + to
}

// Interval writes a span as role get does, for output that programs read.
func (s Span) Interval() string {
	switch {
	case s == allKeys[0]:
		return "all keys"
	case s.To == "":
		return "[" + s.From + ", <open ended>"
	case s.To == s.From+"\x00":
		return s.From
	}
	text := "[" + s.From + ", " + s.To + ")"
	if s.isPrefix() {
		text += " (prefix " + s.From + ")"
	}
	return text
}
