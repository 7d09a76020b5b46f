package ledger

import "errors"

// ErrRejected is wrapped by the result of a command that was rejected, identically on every member. The
// command changed nothing.
var ErrRejected = errors.New("refused by the certificate ledger")

// errUnknownCommand is wrapped by the result of a command that this version cannot decode. Members of a
// newer version may have applied it, so the caller must stop the process.
var errUnknownCommand = errors.New("unknown certificate ledger command")

// errCorrupt means that a bucket does not contain what Write wrote.
var errCorrupt = errors.New("certificate ledger in the state file is damaged")
