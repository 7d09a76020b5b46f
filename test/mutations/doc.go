// Command mutations plants bugs in conclave, one at a time, and reports which test catches each.
//
//	mutations [-v] [NAME...]
//
// Run it from the top of the repository. Each bug is a file testdata/NAME.patch that changes one line.
// Without names, all of them are tried. The text before the diff describes the bug, and lists the
// tests to try, cheapest first:
//
//	Bug: A read does not wait for a majority to confirm the leader
//	Try: ./raftstore -run Confirms
//	Try: -tags interop ./test/cluster -run ^TestKill_ -kills 10
//
// A Try line has the arguments of go test: optional build tags, one package of the main module, an
// optional -run, and then the test's own flags. Tests run with TEST_LONG set, as in CI. Other lines before the
// diff are comments. To add a bug, edit the code, and append the output of git diff -U1 to such a header. The
// hunk must match in exactly one place; its line numbers are ignored.
//
// The working tree is not changed. The patched file is an overlay in GOFLAGS, so it also applies to
// the programs that tests build.
//
// A bug is caught if a test fails with it, fails again when it runs alone, and passes without it.
// If all tests pass, the bug has survived and needs a new test. Anything else is an error: a patch
// that does not apply or compile, a timeout, a Try line that runs no test, and a failure that does not
// depend on the bug. The exit status is 1 unless all bugs are caught.
//
// It owns no goroutine.
package main
