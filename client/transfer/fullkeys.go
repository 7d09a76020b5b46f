package transfer

import (
	"strings"
)

// FullKeys describes a source whose names look like whole keys, although an import adds a prefix to them.
type FullKeys struct {
	// Root is the prefix with which the keys get the names that were probably meant.
	Root string

	set     *Set
	prefix  string
	repeats bool // all names begin with the prefix
}

// FullKeys examines the names for an import into a prefix.
func (s *Set) FullKeys(prefix string) FullKeys {
	f := FullKeys{set: s, prefix: prefix}
	if s.fromConsul && strings.HasPrefix(prefix, "/") { // Consul's keys have no leading slash
		f.Root = "/"
	}
	f.repeats = prefix != f.Root
	for name := range s.Values {
		f.repeats = f.repeats && strings.HasPrefix(name, prefix[len(f.Root):])
	}
	return f
}

// Doubles reports whether a key of the import has the prefix twice, or its final slash.
func (f FullKeys) Doubles(key string) bool {
	return f.repeats || (f.prefix != "" && strings.HasPrefix(key, f.prefix+"/"))
}

// Replacement returns the doubled key that the import writes instead of a key with the prefix, if there is one.
func (f FullKeys) Replacement(key string) (doubled string, ok bool) {
	for _, name := range []string{key[len(f.Root):], "/" + key[len(f.prefix):]} {
		if _, ok := f.set.Values[name]; ok && f.Doubles(f.prefix+name) {
			return f.prefix + name, true
		}
	}
	return "", false
}
