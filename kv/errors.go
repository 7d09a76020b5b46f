package kv

import "errors"

// Errors of requests. IsRequestError reports which of them are responses: those leave no partial write
// behind, and are the same on every member. After any other error this member does not know
// the state, and must stop.
var (
	// ErrCompacted: the requested revision is older than the newest compaction, or a
	// requested compaction is not newer than it.
	ErrCompacted = errors.New("required revision has been compacted")
	// ErrFutureRevision: the requested revision does not exist yet.
	ErrFutureRevision = errors.New("required revision is a future revision")
	// ErrKeyNotFound: a put that keeps the old value or lease
	// (ignore_value, ignore_lease) names a key that does not exist.
	ErrKeyNotFound = errors.New("key not found")
	// ErrLeaseNotFound: a put or a revocation names a lease that does not exist.
	ErrLeaseNotFound = errors.New("requested lease not found")
	// ErrLeaseExists: a new lease has the ID of an existing one.
	ErrLeaseExists = errors.New("lease already exists")
	// ErrTooManyCompares: the compares of a transaction would examine more keys than
	// MaxCompared. All other requests wait meanwhile.
	ErrTooManyCompares = errors.New("compares of the transaction look at too many keys")
	// ErrOverBudget: a response needs more memory than its Budget allows.
	ErrOverBudget = errors.New("response exceeds its memory budget")
	// ErrTooLong: a response is longer than MaxResponse.
	ErrTooLong = errors.New("response exceeds the maximum message size")
	// ErrNoRecord: the records to import are not the history of another store, or do not
	// continue this store's history.
	ErrNoRecord = errors.New("not the history of another store")
	// ErrCorrupt: index and state file contradict each other, or the file cannot be read.
	// In a checksummed file the error is a *Damage, which says what can be repaired.
	ErrCorrupt = errors.New("key-value state is corrupt")
	// ErrLost: the request needs a value that no member has. The error is a *Damage.
	ErrLost = errors.New("value is lost")
	// ErrNoResponse: a request was applied completely, but a record for its response cannot be read.
	// The error also wraps the *Damage. The client must not repeat the request.
	ErrNoResponse = errors.New("the request was applied, but its response cannot be read")
	// ErrClosed: the state file of a view was closed, because another one replaced it or
	// the process exits. The newest view has everything that this view had.
	ErrClosed = errors.New("state file was closed")
)

// IsRequestError reports whether err, returned by a request to a batch or a view, is a response for
// the client. After any other error of a batch, except ErrNoResponse, the state of the batch is undefined.
func IsRequestError(err error) bool {
	return errors.Is(err, ErrCompacted) || errors.Is(err, ErrFutureRevision) ||
		errors.Is(err, ErrKeyNotFound) || errors.Is(err, ErrLeaseNotFound) ||
		errors.Is(err, ErrLeaseExists) || errors.Is(err, ErrTooManyCompares) ||
		(errors.Is(err, ErrLost) && !errors.Is(err, ErrNoResponse))
}
