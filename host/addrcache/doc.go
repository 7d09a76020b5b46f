// Package addrcache remembers the last verified IP address of each peer, so that members can restart without DNS.
//
// The addresses are only hints for package mesh, which verifies every connection. So the file has no checksum and no
// copy, and one that is missing, damaged or from another member counts as empty.
//
// The package must not know how addresses are verified or used. It owns no goroutine.
package addrcache
