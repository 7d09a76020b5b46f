// Package testcluster runs several members in one process for tests. It uses package daemon as the
// product does, with real ports, files and sessions. Only the way a member dials its peers is
// different, so that tests can cut links.
//
// It must not know how members work inside; it starts, stops and disconnects them. Each Member
// owns one goroutine that runs its daemon.
// The cluster waits for all of them at the end of the test.
package testcluster
