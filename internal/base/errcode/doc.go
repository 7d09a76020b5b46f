// Package errcode carries the code of an error from a member to its client, as a google.rpc.ErrorInfo detail.
//
// etcd's errors have no detail, nor has the reason of a canceled watch. text.go recognizes those by their text. It is
// the only place for such matches.
//
// The package must not know what to do about an error. It owns no goroutine.
package errcode
