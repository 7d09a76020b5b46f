// Package validity checks whether a member could start with given CAs or a cluster secret at a time. A start, the
// doctor, a recovery, a restore and its dry run share these checks, so that each predicts the others.
//
// The package reads no file and no clock, and starts no goroutine.
package validity
