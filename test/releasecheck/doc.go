// Command releasecheck runs the suites of suites.yaml for the Makefile, and the stages of .ci/run.
// Run it from the top of the repository.
//
//	releasecheck list                print the suites
//	releasecheck nightly             print the suites of the nightly workflow, as a JSON array
//	releasecheck run SUITE...        run suites, or groups of them, on the terminal
//	releasecheck check [SUITE...]    make release-check
//	releasecheck single SUITE        the same for one suite, whose result alone decides the exit status
//	releasecheck full [SUITE...]     make full: all suites, one at a time and in their default sizes
//	releasecheck stage NAME SCRIPT   run a stage of CI, and omit the output of tests that pass
//
// check and full keep their results, logs and report in bin/release-check and bin/full. A result belongs
// to a commit, so the work tree must be clean. They run the suites that have no result for the current
// commit. If suites are named, they run those, and keep the latest results of the others, whatever their
// commit. The exit status is 1 unless every suite has passed.
//
// Tests run with -v, so that their skips are in the output. In check, full and stage, a skip is a failure
// unless its category allows it (see testkit.SkipCategory). So is a package in which no test ran.
//
// stage also reports two times for each package. The build time is the CPU time of the compiler and the linker
// for the package and its tests, including builds that tests start, such as those of releases. What the build
// cache has counts as zero. The run time is the elapsed time that go test prints, so those of packages overlap.
//
// It owns one goroutine for each lane or stage, and one that waits for signals. Each script is a process
// group, which is killed when the script exits.
package main
