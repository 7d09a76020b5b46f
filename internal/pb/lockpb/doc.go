// Package lockpb has the messages of etcd's Lock and Election services, and their JSON routes.
// etcd publishes them only as a part of its server, which conclave does not import. So
// v3lock.proto and v3election.proto describe them again. `make generate` generates the Go code.
// The package imports none of ours and owns no goroutine.
package lockpb
