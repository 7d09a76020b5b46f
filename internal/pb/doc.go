// Package pb groups the code that is generated from .proto files: conclave's own messages and services
// (conclavepb), and etcd's lock and election services (lockpb). Run make generate after a change.
package pb
