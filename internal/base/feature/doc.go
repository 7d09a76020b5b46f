// Package feature lists the feature levels at which a cluster serves: the previous release's, and today's.
//
// Members of two versions run together during an upgrade. They must apply every entry in the same way, and read
// each other's files and messages. So the cluster records a level that all of its members support, and code that
// the previous release would misunderstand waits for it.
//
// The first such change after a release raises NewestLevel by one, and later changes share that level until the
// next release. Each change gets its own constant here, and a mention in docs/reference/versions.md. Once the level
// is released, OldestServed follows it, and the constants are deleted with the code that waited for them. Only
// the effect of old log entries remains, in rules.go of packages fsm and ledger.
//
// The package imports nothing and owns no goroutine.
package feature
