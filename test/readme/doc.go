// Package readme tests the documentation: the program accepts the command lines on every page, and
// the tutorial, the guides and the examples for developers print what they say. The production guide
// needs systemd, so test/external/runtimes/engines runs it. The package has only tests and owns no goroutine.
package readme
