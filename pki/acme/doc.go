// Package acme gets the certificate of a client port from an ACME server (RFC 8555),
// such as step-ca, Vault or Let's Encrypt, and renews it.
//
// It must not know the cluster, nor where the certificate is used.
//
// Goroutines: Run uses that of its caller. During an order, it also runs a server for the ACME challenges.
//
// golang.org/x/crypto/acme/autocert is not used, because it orders one certificate for each name, when the
// first client asks for it. A member needs one certificate for all its names and addresses, before clients
// connect.
package acme
