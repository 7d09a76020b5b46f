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
// # Memory
//
// All calls together stay within MemoryOptions.Budget. The reader never waits for memory, and the connection's
// window is always returned, so one call never holds up another. A unary call has two stages:
//
//  1. Its headers, and up to one stream window of data, arrive unasked. They count as budget.Queued. If they do
//     not fit, the call is refused.
//  2. The prefix of its message says how much memory the handler needs. The call waits in a line until it has
//     that as budget.Requests. Only then does the client get the window for the rest of the message.
//
// A message that exceeds the stream window therefore takes one more round trip. The window grows with the
// memory limit, from 64 KiB at 512 MiB to 2 MiB at 16 GiB.
//
// Streams and blocking calls count as budget.Streams. Clients keep those for as long as they like, so a new one
// is refused without a wait. A long message on a stream has the same two stages, and its handler does the waiting.
// On each connection, one small call of each method is exempt from waiting and refusal. That is how lease
// renewals and status requests pass a flood of writes. Beyond the first few hundred connections, the others have
// small buffers, and share a limited number of exemptions; see allowance.go.
//
// While others wait for memory, a call is ended if its client has not continued to send its message, or to read
// its response, for budget.StallTimeout.
//
// # Files
//
//   - server.go: the Server with its services and connections; options.go.
//   - conn.go: reads a connection, frame by frame; settings.go, keepalive.go: parts of that.
//   - headers.go, request.go: headers of a call, and their meaning.
//   - call.go: a call, which is the context of its handler; unary.go, stream.go: its two kinds.
//   - message.go: the framing and compression of messages; deadline.go: grpc-timeout.
//   - memory.go: what a call costs; pool.go: a connection's part of the budget; admit.go: messages that wait
//     for memory; stall.go: taking memory back.
//   - plain.go: HTTP requests that share a connection with gRPC calls.
//   - inline.go: handlers that run on the reading goroutine.
//   - output.go: what a connection has to write, within the client's windows; response.go: the
//     headers and the status of a response.
//
// # Goroutines
//
// The Server starts up to Options.Workers pooled goroutines on demand, and one for each call beyond that. The
// goroutine that calls Serve reads the connection. If an inline handler blocks it, the sweeper starts another
// reader. Each line of waiting calls has a goroutine. Stop waits for all of them.
package grpcserver
