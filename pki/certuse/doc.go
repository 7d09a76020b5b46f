// Package certuse tracks the use of the client certificates in the inventory, and decides which need attention.
// Status, doctor, cert list, the console and the alert all show that decision. The rule is in rule.go.
//
// Each member knows its own connections exactly. It adds a use to the ledger only if that changes a fact that the
// rule depends on, so the facts survive a restart at the cost of a few log entries per certificate. Notices and
// metrics need only these two sources, because their readers combine all members. A list also queries the other
// members for their connections.
//
// The package must not know sockets or how certificates are issued. Tracker.Run uses its caller's goroutine, and
// Tracker.Annotate waits for one goroutine per peer.
package certuse
