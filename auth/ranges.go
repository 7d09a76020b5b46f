package auth

import (
	"cmp"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/authpb"
)

// A span has the keys from lo, inclusive, to hi, exclusive. If hi is empty, it has all keys from lo on.
type span struct{ lo, hi string }

// openEnd is etcd's range_end for everything from a key on.
const openEnd = "\x00"

// spanOf returns the span of a key and a range_end, as in etcd's requests and permissions.
func spanOf(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{string(key), string(key) + "\x00"}
	case string(end) == openEnd:
		return span{lo: string(key)}
	}
	return span{string(key), string(end)}
}

func (s span) empty() bool { return s.hi != "" && s.hi <= s.lo }

func (s span) endsAfter(key string) bool { return s.hi == "" || s.hi > key }

// ranges are ordered spans that neither overlap nor touch.
type ranges []span

// merge merges spans into ranges. It may reorder spans.
func merge(spans []span) ranges {
	spans = slices.DeleteFunc(spans, span.empty)
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.lo, b.lo) })
	out := spans[:0]
	for _, s := range spans {
		last := len(out) - 1
		switch {
		case last < 0 || (out[last].hi != "" && out[last].hi < s.lo):
			out = append(out, s)
		case out[last].hi != "" && s.endsAfter(out[last].hi):
			out[last].hi = s.hi
		}
	}
	return slices.Clip(out)
}

// union returns r with more spans, and leaves r unchanged. It merges only those that overlap or touch a new one.
func (r ranges) union(more ranges) ranges {
	for _, s := range more {
		from := sort.Search(len(r), func(i int) bool { return r[i].hi == "" || r[i].hi >= s.lo })
		to := sort.Search(len(r), func(i int) bool { return s.hi != "" && r[i].lo > s.hi })
		r = slices.Concat(r[:from], merge(append(ranges{s}, r[from:to]...)), r[to:])
	}
	return r
}

// contains reports whether one of the spans contains all keys of a range. For a range without keys
// it checks key.
func (r ranges) contains(key, end []byte) bool {
	left, right := 0, len(r) // binary search for the first span that starts after key
	for left < right {
		if mid := int(uint(left+right) >> 1); r[mid].lo <= string(key) {
			left = mid + 1
		} else {
			right = mid
		}
	}
	if left == 0 {
		return false
	}

	hi := r[left-1].hi
	switch {
	case hi == "":
		return true
	case hi <= string(key):
		return false
	case len(end) == 0:
		return true
	}
	return string(end) != openEnd && string(end) <= hi
}

// includes reports whether r contains all keys of other.
func (r ranges) includes(other ranges) bool {
	for _, s := range other {
		end := cmp.Or(s.hi, openEnd)
		if !r.contains([]byte(s.lo), []byte(end)) {
			return false
		}
	}
	return true
}

// grant has the ranges that a role or user may read and write.
type grant struct{ read, write ranges }

// includes reports whether g allows everything that other does.
func (g grant) includes(other grant) bool {
	return g.read.includes(other.read) && g.write.includes(other.write)
}

// with returns g with one more permission.
func (g grant) with(p *authpb.Permission) grant {
	more := grantOf([]*authpb.Permission{p})
	read := g.read.union(more.read)
	if slices.Equal(more.read, more.write) && slices.Equal(g.read, g.write) { // the usual case needs only one copy
		return grant{read, read}
	}
	return grant{read, g.write.union(more.write)}
}

// grantOf merges permissions. It ignores those of an unknown type.
func grantOf(perms []*authpb.Permission) grant {
	var read, write []span
	for _, p := range perms {
		s := spanOf(p.GetKey(), p.GetRangeEnd())
		switch p.GetPermType() {
		case authpb.Permission_READ:
			read = append(read, s)
		case authpb.Permission_WRITE:
			write = append(write, s)
		case authpb.Permission_READWRITE:
			read = append(read, s)
			write = append(write, s)
		}
	}
	return grant{merge(read), merge(write)}
}

// mergeGrants merges the grants of several roles. A single one is returned as it is, not copied.
func mergeGrants(grants []grant) grant {
	if len(grants) == 1 {
		return grants[0]
	}
	var read, write []span
	for _, g := range grants {
		read = append(read, g.read...)
		write = append(write, g.write...)
	}
	return grant{merge(read), merge(write)}
}

// validRange reports whether a permission can be granted on a range.
func validRange(key, end []byte) bool {
	return len(key) > 0 && !spanOf(key, end).empty()
}
