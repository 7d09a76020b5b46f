// Package released builds the latest release from the repository's history. Tests use it to check that
// its members run beside current ones, and that a member can be rolled back until the upgrade is
// finished. The data of earlier releases is in test/fixtures.
//
// It owns no goroutine.
package released
