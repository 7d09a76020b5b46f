// Package cow provides an ordered copy-on-write map, for state that publishes a snapshot after each change.
// A snapshot costs an assignment, and a change takes logarithmic time.
//
// The map is a weight-balanced tree whose nodes never change. Each node has the size of its subtree, which
// serves both to balance the tree and to count the keys of a range.
//
// Replicated state uses the package, so it must not know clocks or randomness. It owns no goroutine.
package cow
