// Package edit lets a user change one value in a text editor. No connection is open while the editor runs,
// so a token or a certificate may be replaced meanwhile.
//
// It must not know the command line. It owns no goroutine.
package edit
