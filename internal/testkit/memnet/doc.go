// Package memnet is a TCP network in memory. A goroutine that waits for a real socket stops the clock
// of a testing/synctest bubble, and one that waits for this network does not.
//
// Connections behave as on loopback: they buffer writes, honor deadlines, and fail with the errors of
// package net. The link between two hosts can have a latency and a bandwidth. There is no packet loss,
// no congestion control and no name resolution, except for "localhost".
//
// The package owns no goroutine. Data in transit is delivered by timers.
package memnet
