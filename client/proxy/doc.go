// Package proxy has the two servers that stand between clients and a cluster.
//
// [RunGateway] forwards TCP connections without reading them (gateway*.go). [RunGRPC] terminates
// TLS and forwards gRPC calls, optionally within a key prefix (grpc*.go, namespace.go, mux.go).
// Both reject endpoints that loop back to the proxy or belong to different clusters (guard.go).
//
// It must not read flags or choose exit codes, although its messages name flags.
//
// Goroutines: two for each connection or call, and one for each listener, for the periodic endpoint
// checks, and for the registration. Both functions wait for them.
package proxy
