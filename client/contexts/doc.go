// Package contexts stores a user's named connection settings, and which of them is current.
//
// Each context is a directory, contexts/NAME, with context.json and the certificate files that were
// saved for it. The file current-context has a name. Every change replaces one file atomically.
//
// It must not store a password or a token, read flags, or connect to anything. It owns no goroutine.
package contexts
