// Package feature lists the feature levels, and what each one enables.
//
// Members of two versions run together during an upgrade. They must apply every entry in the same way, and read
// each other's files and messages. So the cluster records a level that all of its members support, and code that
// an earlier version would misunderstand waits for it:
//
//	if view.Level >= feature.Checksums {
//
// The first such change after a release raises NewestLevel by one, and later changes share that level until the
// next release. Each change gets its own constant here, and a mention in docs/reference/versions.md. Released
// values never change.
//
// The package imports nothing and owns no goroutine.
package feature
