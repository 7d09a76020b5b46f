// Command releasecheck runs the suites of make release-check and make full, and records their results.
//
//	releasecheck [-full] [-only "SUITE..."] SUITE...
//
// Run it from the top of the repository. Each suite is a make target, and the Makefile passes the list.
// suites.txt has their sizes and time limits, which -full ignores. The results, the logs and the report are
// in bin/release-check, or in bin/full.
//
// A result belongs to a commit, so the work tree must be clean. By default, the command runs the suites that
// have no result for the current commit. With -only, it runs the named suites, and keeps the latest results
// of the others, whatever their commit. The exit status is 1 unless every suite has passed.
//
// Tests run with -v, so that their skips are in the log. A skip fails its suite unless skips.txt lists it.
// So does a package in which no test ran. A suite is not repeated if the suite ci has passed, and has run
// the same commands.
//
// It owns one goroutine for each lane of suites.txt, and one that waits for signals. Each suite is a process
// group, which is killed when the suite ends.
package main
