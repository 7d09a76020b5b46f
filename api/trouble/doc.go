// Package trouble remembers which clients a member has recently failed to serve, and why, for conclave status.
// Its memory and its reports are bounded, however many clients there are.
//
// It must not know who may see the clients' names. It owns no goroutine.
package trouble
