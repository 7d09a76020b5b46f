// Package exit has conclave's exit codes, which are etcdctl's, and the errors that carry them.
// Users see an error as one line: [Failf] makes it with its code, and [Code] returns the code of
// any error. [Readable] removes the wording of Go's libraries from its text.
//
// It must not know any command, and owns no goroutine.
package exit
