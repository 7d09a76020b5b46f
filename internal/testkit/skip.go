package testkit

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
)

// A SkipCategory says why a test did not run. The message of a skip begins with its category in brackets.
// CI and the release check fail for CategoryHost, for CategoryLong, and for a skip without a category.
type SkipCategory string

// The categories of skips. The function that uses a category describes it.
const (
	CategoryHost         SkipCategory = "host"
	CategoryLong         SkipCategory = "long"
	CategorySlow         SkipCategory = "slow"
	CategoryShort        SkipCategory = "short"
	CategoryRace         SkipCategory = "race"
	CategorySuite        SkipCategory = "suite"
	CategoryManual       SkipCategory = "manual"
	CategoryInconclusive SkipCategory = "inconclusive"
)

func skip(t testing.TB, category SkipCategory, reason string) {
	t.Helper()
	t.Skipf("[%s] %s", category, reason)
}

// SkipHost skips a test because this host lacks something, such as root or a program.
func SkipHost(t testing.TB, format string, args ...any) {
	t.Helper()
	skip(t, CategoryHost, fmt.Sprintf(format, args...))
}

// SkipUnlessLinux skips a test on other operating systems.
func SkipUnlessLinux(t testing.TB, reason string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		SkipHost(t, "needs Linux: %s", reason)
	}
}

// SkipUnlessLong skips a test that is too slow for a plain go test. CI runs it.
func SkipUnlessLong(t testing.TB) {
	t.Helper()
	if !Long() {
		skip(t, CategoryLong, "set TEST_LONG=1 to run this test")
	}
}

// SkipSlow skips a test that is too slow for CI. The release check runs it, by setting TEST_SLOW.
func SkipSlow(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("TEST_SLOW") == "" {
		skip(t, CategorySlow, reason+"; set TEST_SLOW=1 to run it")
	}
}

// SkipSlowUnderRace is SkipSlow for a test that is slow only with the race detector.
func SkipSlowUnderRace(t testing.TB, reason string) {
	t.Helper()
	if Race() {
		SkipSlow(t, reason)
	}
}

// SkipIfShort skips a test with -short, which make check and make race set.
func SkipIfShort(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		skip(t, CategoryShort, reason)
	}
}

// SkipUnderRace skips a test that cannot pass with the race detector.
func SkipUnderRace(t testing.TB, reason string) {
	t.Helper()
	if Race() {
		skip(t, CategoryRace, reason)
	}
}

// SkipForSuite skips a test that needs the flags or programs of a suite in test/releasecheck/suites.yaml.
// That suite fails if the test skips there too.
func SkipForSuite(t testing.TB, suite, reason string) {
	t.Helper()
	skip(t, CategorySuite, fmt.Sprintf("%s: %s; run make %s", suite, reason, suite))
}

// SkipManual skips a tool in the form of a test, such as one that writes checked-in files on request.
func SkipManual(t testing.TB, reason string) {
	t.Helper()
	skip(t, CategoryManual, reason)
}

// Race reports whether the test was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
