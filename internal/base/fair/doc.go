// Package fair identifies clients, and orders their waiting requests so that each gets an equal share.
//
// A Client is the key of every gate that tells clients apart. Each gate decides what it puts into the key.
// A Queue orders requests by client and key prefix, and a Semaphore admits them in that order.
//
// The package must not know what a request waits for. It owns no goroutine.
package fair
