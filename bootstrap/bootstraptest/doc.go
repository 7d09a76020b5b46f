// Package bootstraptest tests that a bootstrap.Source keeps its contract. The tests of every
// source run this suite against real lookups.
//
// It is for tests only, must not know any particular source, and owns no goroutine.
package bootstraptest
