// Package conditions compares conclave with etcd on slow disks and poor links. The package itself is
// empty; test/slowhost provides the hosts.
//
// A row is one set of conditions. Three members of each system, with default settings, run it at the same
// time for 20 seconds. conclave uses mutual TLS for peers and clients, and etcd uses plaintext. A seed
// determines the random rows, but not the timing. A row with packet loss runs five times, and is judged by
// the median of each measure, except that every exit counts.
//
// Each member has a client that starts five puts and five linearizable gets a second, with a timeout of
// five seconds, and keeps three leases alive. If the row stops that member, its client uses all members.
// The table has these columns:
//
//	Elections        the increase of the Raft term, so failed elections count too
//	Failed requests  of about 600
//	Lost leases      of 9, with TTLs of 5, 10 and 15 seconds: expired, or given up by the client
//	Longest wait     from the start of a small put or get until it, or a later one of that client, succeeds
//
// A row fails if conclave is clearly worse, which means any of these:
//
//   - more than twice etcd's elections, plus one
//   - more than 1.5 times etcd's failed requests, plus ten
//   - more than etcd's lost leases, plus one
//   - more than 1.5 times etcd's longest wait, plus one second
//   - fewer than half of the 1 MB values that etcd stored, minus one
//   - more members that exited
//
// It also fails if either system does not recover afterwards, or a member lacks an acknowledged write.
//
//	make conditions                                  # the named rows, and SIZE rows from SEED
//	make conditions ROWS='pause-.*|seed-3' LOGS=DIR  # only these rows; keep the members' logs
//	CONCLAVE_BINARY=FILE make conditions             # another binary
//
// The package owns no goroutine. Each row stops its clients and processes.
package conditions
