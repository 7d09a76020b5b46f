// Package wait has small things that loops and requests do: wait for a time that a context may
// cut short, wake another loop, and wait for an answer without a timer of their own.
//
// It knows no other package, and owns no goroutine.
package wait
