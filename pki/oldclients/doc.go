// Package oldclients lets the client port of a member with --adopt-ca serve the clients of its old configuration
// beside those of the built-in CA.
//
//   - handshake.go chooses the server certificate, and verifies a client by the rules of its issuer.
//   - access.go describes what the old flags still allow, for the cluster's ledger.
//   - warnings.go says which clients may lose their access, now or at a later step.
//   - tracker.go remembers which clients still connect that way.
//
// It must not know the peer port, or authorize requests. It owns no goroutine.
package oldclients
