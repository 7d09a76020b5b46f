// Package overload checks that no client can take a member down, and that a member serves the clients that fit.
//
// An ordinary user with one prefix runs the loads of loads.go in rounds, five at a time, against the leader
// and the followers. A seed decides the mix, but not the timing within a round. The first rounds contain every
// load once. Meanwhile, on each member, a well-behaved user writes, watches and holds a lease, and an administrator
// requests the status and the health. Result.Problems is the verdict.
//
// Run knows a cluster only as a Target, so it must not know how members are started or limited. The package's
// test starts three processes of conclave or etcd, each with 512 MiB and 1,024 descriptors, and restarts those
// that exit:
//
//	make overload                   ten minutes, with a new seed
//	make overload SYSTEM=etcd       prints etcd's results, and fails only if a load did not run
//	make overload-short             every load once
//	make overload SEED=7 DURATION=20s LOADS=put-burst,paused-lists-json DATA_MB=30
//
// Each member runs in a child of the test's cgroup. If the host does not allow that, or if the temporary directory
// is a tmpfs, whose files would count as memory, the member gets GOMEMLIMIT instead. In both cases, the test samples
// its anonymous memory. bin/overload has the members' logs, and heap profiles of those that came near the limit.
// An interrupt ends the loads early; the test then prints its results and removes its cgroups.
//
// The loads share encoded requests and discard responses as they arrive, so their own memory is bounded. History is
// compacted after each round. Run waits for all goroutines that it starts.
//
// A Fleet is the opposite test: thousands of well-behaved clients, none of which may be locked out. Its tests fail
// without real cgroups, and give the members as many descriptors as the test has:
//
//	make fleets                     each kind of fleet is served in full, before and after a failover
//	make capacity SYSTEM=etcd       how many clients one member serves with 512 MiB and with 1 GiB
//
// The members' own jobs must fit too:
//
//	make side-jobs                  members that are as full as doctor allows run each side job, and restart
package overload
