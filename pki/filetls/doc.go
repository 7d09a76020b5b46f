// Package filetls has the TLS settings of certificates that the operator supplies: in files, by
// --auto-tls, or from a Source.
//
//   - TLS are the settings of a member's two ports. It implements pki.Settings.
//   - ClientFiles are the TLS flags of client commands.
//
// Files are read again when they change. The package must not know the built-in CA or the cluster.
//
// It owns no goroutine: it checks the files during handshakes, and leaves a read that hangs to package outage.
package filetls
