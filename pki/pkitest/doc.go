// Package pkitest has what the tests of pki and its subpackages share: CAs, certificates, handshakes, and
// openssl as an independent verifier.
//
// This package is part of the conclave server; other programs should use package embed or etcd's client.
//
// Product code must not import it. It owns no goroutine that outlives a call.
package pkitest
