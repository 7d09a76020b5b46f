// Package listener owns a member's client sockets. It accepts connections, terminates TLS, detects
// whether a client speaks gRPC or HTTP, and passes the connection to the server for that protocol.
// It closes a connection when its client certificate expires or is revoked, and asks the client to
// reconnect before the expiry (goaway.go).
//
// A connection passes through acceptor.go (TLS, and the protocol by ALPN or preface) and queue.go.
// One that speaks only HTTP/2 then passes through creds.go and firstcall.go.
// If its handshake fails, rejection.go finds the cause.
//
// All sockets of a process share one pool of descriptors (pool.go). A connection needs a slot for its
// handshake (slots.go), and then a place and memory (admit.go). If there is none, the client with the
// most connections is refused, or loses its newest to another client. Health checks have a reserve.
//
// The package must not know what the requests mean.
//
// A Mux owns one goroutine per socket, one per connection whose protocol is not known yet (at most
// Options.MaxHandshakes per socket), one that checks for revoked certificates, and those of
// ServeGRPC. Close waits for them.
package listener
