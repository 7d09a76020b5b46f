// Package pkitest has what the tests of pki and its subpackages share: CAs, certificates, handshakes, and
// openssl as an independent verifier.
//
// Product code must not import it. It owns no goroutine that outlives a call.
package pkitest
