// Package server groups what package api builds the client port from: sockets (listener, oldclients), wire
// protocols (grpcserver, jsongateway), memory for HTTP and grpc-go (admission), and services on top of
// the member (locks, relay, loadhistory, trouble, profiling). Package methods describes each RPC method.
// Authentication, auditing and etcd's own services stay in api.
package server
