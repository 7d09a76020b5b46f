// Package fullpki declares the certificate service and the TLS settings of a member with all their methods,
// including those that the released interfaces cannot gain. Package daemon wires both by these types, so a
// wrapper that hides a method does not compile.
//
// The package must not know the implementations, and owns no goroutine.
package fullpki
