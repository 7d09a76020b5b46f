// Package calendar has the dates of a cluster's built-in CAs, and decides which CA to use at a given time.
//
// The choice depends on a member's clock, so it is local: it is not replicated, retires nothing, and is undone if
// the clock returns. Package pki acts on it, and host/notice announces what is about to expire.
//
// The package must not know certificates, keys or the clock. It owns no goroutine.
package calendar
