// Package retention decides when history is compacted early, so that it does not fill the quota.
//
// [State.Candidates] says which revisions are worth measuring, and [State.Choose] picks one by the bytes that each
// would free. [Ages] finds the newest revision that is old enough.
//
// The package must not read the clock, or know how history is measured and compacted. It owns no goroutine.
package retention
