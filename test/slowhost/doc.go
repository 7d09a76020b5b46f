// Package slowhost runs processes on hosts with poor links and slow disks. It needs root, ip,
// /dev/net/tun and Linux 5.19, but not netem.
//
// Each host is an unnamed network namespace, so nothing outlives the process, and several networks
// can use the same addresses. IP packets between hosts pass through this process, which delays,
// limits and drops them. The kernel's TCP therefore retransmits and backs off as on a real link.
//
// A seccomp filter passes each fsync and fdatasync of a host to this process, which reports success
// after a delay and syncs nothing. Unlike test/faultdisk, that neither slows nor blocks other file
// operations, and does not depend on the machine's disk, so it suits measurements.
//
// The package must not know which programs run on the hosts. A Network owns three goroutines for each
// host, one for each direction of a link, and one for each sync in progress. Close waits for them.
package slowhost
