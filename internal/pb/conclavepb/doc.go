// Package conclavepb holds conclave's own protobuf messages and gRPC services, in one .proto file per
// subject. peer.proto has the messages between members, and state.proto the requests in the replicated
// log that are not part of the etcd API. Most other files define the service that they are named after.
//
// `make generate` generates the Go code. The package imports no other package of conclave, and owns no
// goroutine.
package conclavepb
