// Package extension declares the methods that released interfaces cannot gain.
//
// The package of a released interface finds such a method by a type assertion, and falls back to its earlier
// behavior without it. So each type that conclave itself passes has a compile-time assertion, such as
//
//	var _ extension.TimedMachine = (*fsm.Machine)(nil)
//
// An interface belongs here if its user cannot import that type. This package must not import either of them, so
// a type parameter stands for each type of theirs. It owns no goroutine.
package extension
