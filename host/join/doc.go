// Package join runs a host that has no member to resume, until it can form, restore or join a cluster.
// In each round it asks discovery and the other hosts, and does what start.Decide returns. Meanwhile it
// answers the same question on its own peer port. With --autopilot, its requests also ask the leader
// of its cluster to add it.
//
// TLS protects these requests like all others between members. A host with the cluster secret
// presents an admission certificate for an ID that no member has.
//
// The package must not know the running member. Each call waits for the goroutines that it starts, except
// WatchPlan, whose caller does.
package join
