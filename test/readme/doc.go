// Package readme tests the documentation: the program accepts the command lines on every page, and
// the tutorial and the examples for developers print what they say. It has only tests and owns no
// goroutine.
package readme
