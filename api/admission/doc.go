// Package admission charges the calls that net/http and grpc-go serve to the memory budget, and ends
// those that stall while other clients wait. Package grpcserver does the same for its own calls.
//
// A Call holds a fixed amount as budget.Streams, for its goroutines, its headers and a few small messages.
// It reserves a larger message before that is read or encoded. Only the handler then reads past the
// flow-control Window, so a request that waits stays in its client's memory.
//
// The package must not know what the requests mean. It owns no goroutine.
package admission
