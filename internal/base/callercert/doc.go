// Package callercert carries the check of a caller's certificate in the context of a request. Package api knows
// the certificate, but only the member knows when the check has to be repeated: after it has caught up with a
// revocation that it had missed.
//
// The package must not know certificates or members. It owns no goroutine.
package callercert
