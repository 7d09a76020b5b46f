package cow

import (
	"iter"
	"maps"
	"slices"
)

// A Map maps strings to values, in the order of the keys. The zero Map is empty. A change affects neither
// copies of the Map, which other goroutines may read meanwhile, nor iterators that were obtained before it.
type Map[V any] struct{ root *node[V] }

// From returns a Map with the entries of m. It is faster than setting each.
func From[V any](m map[string]V) Map[V] {
	return Map[V]{build(slices.Sorted(maps.Keys(m)), m)}
}

// Len returns the number of keys.
func (m Map[V]) Len() int { return m.root.len() }

// Get returns the value of a key, or the zero value if there is none.
func (m Map[V]) Get(key string) V { return get(m.root, key) }

// GetBytes is Get for a key as bytes, without an allocation.
func (m Map[V]) GetBytes(key []byte) V { return get(m.root, key) }

// Set adds a key, or replaces its value.
func (m *Map[V]) Set(key string, value V) { m.root = m.root.set(key, value) }

// Delete removes a key, if it exists.
func (m *Map[V]) Delete(key string) { m.root = m.root.delete(key) }

// Update replaces the values of keys, which must be sorted, by the results of change. It ignores keys that
// do not exist. It is faster than setting each.
func (m *Map[V]) Update(keys []string, change func(V) V) { m.root = m.root.update(keys, change) }

// All iterates over all entries.
func (m Map[V]) All() iter.Seq2[string, V] { return Range[V]{m.root, 0, m.Len()}.All() }

// Keys returns all keys, nil if there are none.
func (m Map[V]) Keys() []string {
	keys := slices.Grow([]string(nil), m.Len())
	for key := range m.All() {
		keys = append(keys, key)
	}
	return keys
}

// Range returns the entries from lo, inclusive, to hi, exclusive, in logarithmic time.
func (m Map[V]) Range(lo, hi string) Range[V] {
	return Range[V]{m.root, m.root.rank(lo), m.root.rank(max(lo, hi))}
}

// A Range is a snapshot of consecutive entries of a Map.
type Range[V any] struct {
	root     *node[V]
	from, to int // positions
}

// Len returns the number of entries.
func (r Range[V]) Len() int { return r.to - r.from }

// All iterates over the entries.
func (r Range[V]) All() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) { r.root.walk(r.from, r.to, yield) }
}

// Values iterates over the values.
func (r Range[V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) {
		r.root.walk(r.from, r.to, func(_ string, value V) bool { return yield(value) })
	}
}
