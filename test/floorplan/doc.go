// Package floorplan tests conclave's architecture, by parsing every Go file of the module.
//
// plan_test.go has the rules: the floors that imports follow, the packages through which each
// third-party library enters (its door), the packages that must be deterministic, and the size limits.
// The other tests check conventions, such as a doc.go in every package.
//
// The package has no product code, and owns no goroutine.
package floorplan
