// Package lategc postpones the first garbage collection of the process, so that a short command needs none.
//
// Go first collects at a heap of 4 MiB, which the initialization of the binary's packages already exceeds.
// Function main runs too late to prevent that, so this package acts when it is imported. It must import only
// the standard library: Go then initializes it before the packages that allocate much.
//
// It does nothing if GOGC is set. It must not know which command runs, and owns no goroutine.
package lategc
