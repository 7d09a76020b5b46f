// Command stages measures each serial stage of a member's write path alone, on one core, with the
// writes of a Kubernetes cluster of 100,000 nodes. The slowest stage is an upper bound for one
// cluster, however many cores its members have.
//
//	go run ./bench/stages
//
// The writes have the shapes, sizes and rates of bench/recording.json. One goroutine passes each
// batch through all stages in turn, and measures the time in each. A round fails unless the log,
// the revision, the database and the watches have everything that was written.
//
// The database has all objects of such a cluster, about a million. Those that the run does not
// write have short values, so that it fits into the page cache. Events do not expire.
//
// The command does not measure gRPC, TLS, Raft's messages, reads, or the goroutines that wait for
// responses; `go run ./bench cluster` includes them. Batching and watch responses repeat the
// encoding calls of member/proposal and api, which cannot run without a member. The other stages
// call the same packages as a member. The command starts no goroutine except the log's writer.
package main
