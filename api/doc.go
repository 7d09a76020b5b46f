// Package api is the server for clients. It speaks the etcd v3 protocol over gRPC and in
// JSON, and serves health, version and metrics over HTTP, all on one port. It validates each
// request, authenticates its caller, passes it to the Backend (the member) and translates
// the response.
//
// The package must not know how a request is replicated or stored, how certificates are
// issued, or what the command line looks like. Its caller passes addresses, TLS settings, a
// logger and a metrics registry.
//
// A caller uses it in three steps, so that a port in use is noticed before anything is
// written: Listen binds the ports, New assembles a Server, and Serve runs until Close.
//
// # Subpackages
//
// The port is built from sockets (listener), wire protocols (grpcserver, jsongateway), memory for HTTP and
// grpc-go (admission), and services on top of the member (locks, relay, auditsearch, loadhistory, trouble,
// profiling). Package methods describes each RPC method.
//
// # Files
//
// A connection comes from api/listener to a gRPC server (grpc.go) or an HTTP server
// (http.go). api/jsongateway turns JSON requests into gRPC calls. Every call then passes through:
//
//   - intercept.go: the one interceptor. identify.go: authentication and authorization.
//     audit.go: the audit record. errors.go: the one table of errors.
//   - request_memory.go: whose memory a call uses.
//   - bulk.go: requests that take much more memory decoded than encoded. response_memory.go: the
//     memory of large responses.
//   - shares.go, usage*.go: usage counters and rate limits.
//   - its service, which uses one part of the Backend (backend.go): kv.go, lease.go, watch.go,
//     cluster.go, maintenance.go and auth.go are etcd's, and api/locks serves locks and
//     elections. While the cluster follows another one, requests go to api/relay.
//
// A watch event passes through watch_feed.go (throttling), watch_auth.go and watch.go.
//
// # Goroutines
//
// The Server owns all of them, and Close waits for them:
//
//   - those of the listener, the JSON gateway, the relay, and the gRPC and HTTP servers;
//   - one receiver for each stream of watches or renewals, one for each renewal that may block,
//     and one sender for each snapshot;
//   - one that checks for a leader.
package api
