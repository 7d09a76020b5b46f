// Package grpcserver serves gRPC on HTTP/2 connections. It exists because grpc-go's server spends much of a
// short call on goroutine switches and headers. docs/benchmarks.md has the measurements, and --client-server
// grpc turns it off. It serves the same generated services and interceptors as grpc-go's server.
//
// The package must not know what the calls mean. Its caller accepts the connections, and does the
// TLS handshakes.
//
// # Where the time is saved
//
//   - One goroutine reads a connection, and also decodes its headers and short messages.
//   - Clients repeat the same headers, so a connection caches the last ones in parsed form (request).
//   - Calls run on pooled goroutines. A new one would have to grow its stack first.
//   - If a client makes one call at a time, its handlers run on the reading goroutine.
//   - A response is appended to the connection's output with its headers and its status. Any
//     goroutine with a response may write. It yields first, so that one write carries the
//     responses of a whole burst.
//
// # Compatibility
//
// Clients must not be able to tell this server from grpc-go's. TestDifferential sends the same frames to
// both. A difference is a bug unless TestDifferential_permitted lists it with a reason.
//
// # Bounds
//
// The memory and work that a client can cause are bounded:
//
//   - The reader stops while more than maxOutput bytes wait to be written, or while more than
//     maxAbandoned calls still run whose client has reset them.
//   - Frames that carry no request (pings, settings, window updates, resets, empty data) are
//     counted. After maxControlFrames of them within controlFramePeriod, with nothing sent in between, the
//     connection is closed.
//   - Headers, messages and concurrent calls have the limits in Options.
//
// # Files
//
//   - server.go: the Server with its services and connections; options.go.
//   - conn.go: reads a connection, frame by frame; settings.go, keepalive.go: parts of that.
//   - headers.go, request.go: headers of a call, and their meaning.
//   - call.go: a call, which is the context of its handler; unary.go, stream.go: its two kinds.
//   - message.go: the framing and compression of messages; deadline.go: grpc-timeout.
//   - plain.go: HTTP requests that share a connection with gRPC calls.
//   - inline.go: handlers that run on the reading goroutine.
//   - output.go: what a connection has to write, within the client's windows; response.go: the
//     headers and the status of a response.
//
// # Goroutines
//
// The Server starts up to Options.Workers pooled goroutines on demand, and one for each call beyond that. The
// goroutine that calls Serve reads the connection. If an inline handler blocks it, the sweeper starts another
// reader. Stop waits for all of them.
package grpcserver
