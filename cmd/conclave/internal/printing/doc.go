// Package printing writes the results of commands in the formats of --write-out, byte for byte as
// etcdctl does. A command that only conclave has needs no method here: it passes a [Report] with
// the forms that it supports. On a term.Screen, the default format has tables, names and relative
// times instead.
//
// It must not know where a result comes from, and owns no goroutine.
package printing
