// Package oidc exchanges OIDC tokens for client certificates, and manages the login rules that allow it.
//
// A login takes these steps, all of them before the log:
//
//  1. pki.Joins receives the token from a caller without a certificate, and forwards it to the leader.
//  2. Service.decide selects the rules whose issuer, audience and claims match the token (token.go).
//  3. It verifies the signature with the keys of such a rule (keys.go). No address comes from a token.
//  4. pki.Issuer signs the certificate. The ledger records it only if the rule has not changed meanwhile.
//
// The package must not know gRPC, raft or the command line. It owns no goroutine: the request that needs an
// issuer's keys fetches them.
package oidc
