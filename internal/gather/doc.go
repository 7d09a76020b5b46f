// Package gather decides how many requests the next round waits for.
//
// A round of reads, or a batch of writes, costs the members about the same for any number of requests.
// Clients that got their answers are likely to send as many again. So a round waits a moment for as many as
// the last one had. After a round of many it waits longer, and for half as many more. Rounds cannot grow
// if all clients are already waiting for their answers. So after a failed attempt it tries more and more rarely.
//
// The package must not know what a round does. It has no clock and no goroutine.
package gather
