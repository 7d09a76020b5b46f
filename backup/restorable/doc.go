// Package restorable decides from the members' reports what a restore would yield: the newest
// restorable point, when that was last confirmed in the store, and what is wrong. conclave status,
// conclave doctor, the console and the metrics all show the result of [Assess].
//
// It must not know how reports are collected or shown. It has no clock, and owns no goroutine.
package restorable
