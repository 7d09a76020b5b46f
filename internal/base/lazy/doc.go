// Package lazy compiles regular expressions at their first use, so that a short command does not pay for all of them.
//
// It knows no expression, and owns no goroutine.
package lazy
