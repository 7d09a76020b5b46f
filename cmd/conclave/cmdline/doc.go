// Package cmdline parses a command line in which flags may appear anywhere. [Arrange] separates command
// words, flags and other arguments. [NewApp] builds the command tree in which it looks them up.
//
// It must not know what any command does, and owns no goroutine.
package cmdline
