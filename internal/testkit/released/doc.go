// Package released lists the released versions and builds them from the repository's history. Tests
// use it to check that their data still opens, that their members run beside current ones, and that a
// member can be rolled back until the upgrade is finished.
//
// It owns no goroutine.
package released
