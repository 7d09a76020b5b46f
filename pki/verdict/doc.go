// Package verdict verifies one certificate for `conclave cert verify`: whether it is valid, for what
// purpose, until when, and how to fix it if it is not.
//
// Verify uses only its Evidence: the cluster's response, or files with CAs and revocation lists. The
// package must not query a cluster or read files, so that the same evidence always gives the same
// result.
//
// It owns no goroutines.
package verdict
