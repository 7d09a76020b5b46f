// Package testfuzz runs a fuzz target on seeded mutations of its seeds, so that a plain go test tries
// more than the seeds. It also limits how much one input may allocate.
//
// The mutations are the same in every run if the seeds are. The flag -fuzzscale multiplies their
// number. With -fuzz there are none, because Go's fuzzer then generates the inputs.
//
// It imports no other package of conclave, and owns no goroutine.
package testfuzz
