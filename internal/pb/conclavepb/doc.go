// Package conclavepb holds conclave's own protobuf messages: what members say
// to each other (peer.proto), what the replicated log has besides requests of
// the etcd API (state.proto), the certificate service and ledger (pki.proto),
// what a member tells operators about itself (debug.proto) and about its clients
// (access.proto), the registry of discovery tokens (discovery.proto), the
// feature level (upgrade.proto), and how lost hosts come back (readmit.proto).
// `make generate` generates the Go code. The package imports none of ours and owns
// no goroutine.
package conclavepb
