// Package globals has the flags that all client commands share, and the names of the environment
// variables that set flags.
//
// It must not know what the flags do, and owns no goroutine.
package globals
