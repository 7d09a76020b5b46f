// Package jsongateway serves the API as JSON over HTTP and WebSockets, at etcd's routes below /v3/, and
// protects all HTTP endpoints from requests that web pages forge (Guard).
//
// Each request becomes a gRPC call on one in-memory connection to this process's own server. So limits,
// authorization, errors, auditing and metrics are the same code for JSON clients as for gRPC clients; direct
// calls of the handlers would skip them. The console is an ordinary JSON client. Because all calls share one
// connection, --max-concurrent-streams bounds them together, as in etcd. A call carries a ticket, from which
// Identify gets the HTTP client's address and certificate. Only this package can issue one.
//
// The memory of a request is that of its admission.Call. requests.go reserves it for large messages of
// the client, and responses.go for those of a stream.
//
// The package must not know what the requests mean, or who may make them.
//
// A Gateway owns the goroutines of its gRPC connection, one reader per stream and WebSocket, and
// one pinger per WebSocket.
package jsongateway
