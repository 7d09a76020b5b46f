// Package login obtains client certificates for OIDC tokens, from a file or a command. It also keeps the
// certificates of contexts valid, by a new login or a renewal.
//
// It must not know flags or output formats, and owns no goroutine.
package login
