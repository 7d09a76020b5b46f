// Package budget keeps the memory that a server spends on its clients within the limit of the process.
// Code asks a Hold for memory before it allocates, and releases the Hold when that memory is garbage.
//
// # How memory is divided
//
// Clients together get half of the limit plus what their connections hold. They get less if that and the server's
// own data (see Budget.Measured) would exceed three quarters of the limit. Three rules divide this capacity:
//
//  1. Each Kind of use may take half of what the other kinds leave, and always a small minimum.
//     So requests that wait for the memory of their responses cannot have taken all of it.
//  2. Within a kind, each client may take three quarters of what the other clients leave. So the heaviest
//     client is the first to wait. A client's small and large holds count separately, so that its short
//     requests pass its long ones.
//  3. One hold of each kind may exceed these shares, if it could never fit them and the process has the memory.
//     So one very large response is still possible. If its client reads slowly, clients that hold no such
//     response may each have one too, within the capacity.
//
// Waiting does not help connections and streams, because clients keep them. So their fractions in the first two
// rules are larger: fifteen sixteenths and seven eighths.
//
// For example, a limit of 512 MiB gives clients 256 MiB. If nothing else is in use, responses may take 128 MiB,
// and those of one client 96 MiB.
//
// A job of the server whose memory grows with the data takes it from the same capacity (see Budget.Reserve).
//
// Released memory is garbage until it is collected. So a large hold first waits for a collection if the heap has
// no room for it (see Budget.Manage).
//
// # Rules for users of the package
//
// Never wait for memory while holding memory of the same kind, or two waiters could wait for each other.
// Code that holds memory for a client that has made no progress for StallTimeout must give it up
// if the Budget is Contended.
//
// The package owns no goroutine.
package budget
