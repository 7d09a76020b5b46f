// Package login obtains client certificates for OIDC tokens, from a file or a command. It also logs in
// again for a context that has a token command.
//
// It must not know flags or output formats, and owns no goroutine.
package login
