package cow

import (
	"slices"
	"strings"
)

// No subtree weighs more than delta times its sibling, and gamma chooses between a single and a double
// rotation. These are the only integers that work: Hirai and Yamamoto, "Balancing weight-balanced trees", 2011.
const (
	delta = 3
	gamma = 2
)

// A node is an immutable tree. nil is the empty one.
type node[V any] struct {
	key         string
	value       V
	left, right *node[V]
	size        int
}

func newNode[V any](key string, value V, left, right *node[V]) *node[V] {
	return &node[V]{key, value, left, right, left.len() + 1 + right.len()}
}

// build returns the tree of sorted keys.
func build[V any](keys []string, values map[string]V) *node[V] {
	if len(keys) == 0 {
		return nil
	}
	mid := len(keys) / 2
	return newNode(keys[mid], values[keys[mid]], build(keys[:mid], values), build(keys[mid+1:], values))
}

func (n *node[V]) len() int {
	if n == nil {
		return 0
	}
	return n.size
}

func (n *node[V]) weight() int { return n.len() + 1 }

// with returns a copy of n that has the given children.
func (n *node[V]) with(left, right *node[V]) *node[V] { return newNode(n.key, n.value, left, right) }

// balanced is like n.with, but rotates the result if necessary. The children must have been in balance before one
// of them gained or lost an entry.
func (n *node[V]) balanced(left, right *node[V]) *node[V] {
	switch {
	case right.weight() > delta*left.weight():
		inner, outer := right.left, right.right
		if inner.weight() < gamma*outer.weight() {
			return right.with(n.with(left, inner), outer)
		}
		return inner.with(n.with(left, inner.left), right.with(inner.right, outer))
	case left.weight() > delta*right.weight():
		inner, outer := left.right, left.left
		if inner.weight() < gamma*outer.weight() {
			return left.with(outer, n.with(inner, right))
		}
		return inner.with(left.with(outer, inner.left), n.with(inner.right, right))
	}
	return n.with(left, right)
}

func get[V any, K string | []byte](n *node[V], key K) (value V) {
	for n != nil {
		switch {
		case string(key) == n.key:
			return n.value
		case string(key) < n.key:
			n = n.left
		default:
			n = n.right
		}
	}
	return value
}

// rank returns the number of keys before key.
func (n *node[V]) rank(key string) int {
	switch {
	case n == nil:
		return 0
	case key <= n.key:
		return n.left.rank(key)
	}
	return n.left.len() + 1 + n.right.rank(key)
}

// walk yields the entries at the positions in [from, to), and reports whether yield wants more.
func (n *node[V]) walk(from, to int, yield func(string, V) bool) bool {
	if n == nil || to <= 0 || from >= n.size {
		return true
	}
	if !n.left.walk(from, to, yield) {
		return false
	}
	position := n.left.len()
	if from <= position && position < to && !yield(n.key, n.value) {
		return false
	}
	return n.right.walk(from-position-1, to-position-1, yield)
}

func (n *node[V]) set(key string, value V) *node[V] {
	if n == nil {
		return newNode(key, value, nil, nil)
	}
	switch order := strings.Compare(key, n.key); {
	case order < 0:
		return n.balanced(n.left.set(key, value), n.right)
	case order > 0:
		return n.balanced(n.left, n.right.set(key, value))
	}
	return newNode(key, value, n.left, n.right)
}

func (n *node[V]) delete(key string) *node[V] {
	if n == nil {
		return nil
	}
	switch order := strings.Compare(key, n.key); {
	case order < 0:
		return n.balanced(n.left.delete(key), n.right)
	case order > 0:
		return n.balanced(n.left, n.right.delete(key))
	case n.right == nil:
		return n.left
	}

	successor := n.right
	for successor.left != nil {
		successor = successor.left
	}
	return successor.balanced(n.left, n.right.delete(successor.key))
}

func (n *node[V]) update(keys []string, change func(V) V) *node[V] {
	if n == nil || len(keys) == 0 {
		return n
	}
	at, found := slices.BinarySearch(keys, n.key)
	value := n.value
	before := keys[:at]
	after := keys[at:]
	if found {
		value = change(value)
		after = after[1:]
	}
	return newNode(n.key, value, n.left.update(before, change), n.right.update(after, change))
}
