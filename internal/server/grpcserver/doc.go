// Package grpcserver serves gRPC on HTTP/2 connections, with less processor time for each short call
// than grpc-go's own server. It takes the services that protoc-gen-go-grpc generates, and the
// interceptors of grpc-go, as they are.
//
// The package must not know what the calls mean. Its caller accepts the connections, and does the
// TLS handshakes.
//
// # Where the time is saved
//
//   - One goroutine reads a connection, and decodes headers and short messages on the way.
//   - Clients send the same headers again and again. A connection remembers what the last ones
//     meant (request).
//   - Calls run on goroutines that exist already. A new one would have to grow its stack first.
//   - A client that makes one call at a time has its handlers run where the connection is read.
//   - A response is appended to the connection's output with its headers and its status. Any
//     goroutine with a response may write. Before that it lets others run, so that one write takes
//     the responses of a whole burst.
//
// # Compatibility
//
// Clients must not be able to tell this server from grpc-go's. TestDifferential sends the same frames
// to both, and TestDifferential_permitted lists the differences with their reasons.
//
// # Bounds
//
// A client cannot make the server hold more than it pays for:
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
// The Server starts up to Options.Workers goroutines on demand that stay to wait for calls, and one for each call beyond
// that. The caller of Serve lends the one that reads; the sweeper may start another one in its place. Stop waits for all of them.
package grpcserver
