// Package testkit has helpers for the tests of any package: waiting for a condition, reserving ports,
// skipping with a category, collecting a log, reading the code blocks of a page, and measuring stalls of
// the machine. Its subpackages run a cluster in the test process (testcluster), provide a network in
// memory (memnet), run fuzz targets (testfuzz), and build the released versions (released).
//
// Product code must not import it. A StallMeter owns one goroutine, which exits with its test.
package testkit
