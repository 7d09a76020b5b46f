// Command bench measures conclave against etcd on one machine.
//
// It starts three members of each system as processes, each with its own data directory. A
// separate process sends requests to them with etcd's official client, to one system after the
// other in every round. The bench compares results of the same round. Every server runs with its
// shipped defaults and with fsync on; there is no switch for benchmarks.
//
// Two more systems show the limits of the machine. System empty is a gRPC server that answers Put
// and Range with empty responses. System bare does the minimum for a replicated put: one append
// and one acknowledgment per follower, and one sync per member. Its followers forward puts to
// the leader. It serves only puts, and without TLS.
//
//	go run ./bench report     the main loads in one run; writes a table and two charts to -out
//	go run ./bench api        the whole API and idle clusters: latency, CPU, disk writes, and where etcd wins
//	go run ./bench run        puts and gets: rates, latencies, CPU, ratios
//	go run ./bench watch      many watches: events, delays, memory
//	go run ./bench failover   kill -9 of the leader: time to the next write
//	go run ./bench large      a large state: memory, restart, and an operator's tasks
//	go run ./bench cluster    a part of the load of 100,000 nodes of Kubernetes, while members fail
//	go run ./bench distance   writes, reads and failover with network delay between the members
//	go run ./bench/stages     each serial stage of the write path alone
//
// With -recommended, report and run start the systems as one would in production: with mutual TLS
// and authentication, and conclave also with the built-in CA, autopilot, continuous backup and the
// audit log. The report then has its own rows, which are listed in recommended_rows.go.
//
// With -leases-and-lists, report measures the rows of renewals.go and lists.go instead, and sends
// their requests from its own process. With -earlier, its table has a column for another binary.
//
// With -forming, report measures the rows of forming.go: the time from the start of the third host
// until that host acknowledges a put, and the return of a wiped host. It runs in its own network and
// mount namespaces, where conclave's DNS server is the system's resolver for etcd too.
//
// The rows of api are short, so it sends their requests from its own process, and a fixed number of
// them. A row that writes is also charged with what the members do in the time of -deferred after
// it, such as database commits.
//
// The load of cluster is made of the requests in recording.json. They are those of a real
// kube-apiserver: `go run ./bench record` starts one with the other programs of a control plane,
// stands for the nodes, and counts what the API server asks of its store.
//
// With run's -fsync-delay, every member's data directory is on its own disk: the
// file system of test/external/faultfs.
//
// With large's -memory, each member and each command runs in a cgroup with that limit, which
// includes the page cache. That needs root.
//
// The bench starts its subcommands empty-server, bare-server, load and flood itself.
//
// The command must not know how conclave works: it only uses command lines, ports and the APIs
// for clients. Of the server's code it uses only api/grpcserver, for system bare.
//
// The command owns one goroutine for each server process, which waits for its end. It also owns one
// or two for each client of a load, one for each watch, one for each failover attempt, and one
// for each thing that happens in a cluster of Kubernetes. All of them end before the command
// does, and so does every process that it started, even on SIGINT.
package main
