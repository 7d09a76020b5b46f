// Package rig runs clusters of real member processes with mutual TLS and authentication, and injects
// faults into them. It checks no guarantee: its callers supply the traffic and the checkers. Each
// fault verifies that it took effect, and one that did not is an error. It works only on Linux.
//
//	go test ./robustness/rig                          a few faults
//	go test ./robustness/rig -v -faults all -etcd     every fault, also on etcd (root, /dev/fuse)
//	go test ./robustness/rig -v -faults pause -seed 7 -repeat 5
//
// A seed determines the victims and the variant of a fault, but not the timing. CONCLAVE_BINARY
// selects the binary, except for clock jumps: those need a build with the files of testdata/clock,
// which shift the wall clock of one process. Partitions are made by relays between the members, so
// neither the machine's clock nor its firewall is touched. Relays also make poor links: they delay data,
// limit its rate, and stall a connection as a retransmission would. In a fault whose name ends in -mixed,
// some members run the latest release.
//
// The rig never writes keys or leases. Where a fault needs log entries, it disarms an alarm that is
// not raised.
//
// A Cluster owns one goroutine for each of its listeners and two for each relayed connection, or six on
// a poor link. Stop waits for them.
package rig
