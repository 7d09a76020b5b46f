package refusal

import (
	"context"
	"errors"
)

// A Resource names the cause of a refusal. Its value appears in a metric label and in the log.
type Resource string

// The resources.
const (
	Memory         Resource = "memory"
	Connections    Resource = "connections"
	Handshakes     Resource = "handshakes"
	Streams        Resource = "streams"
	Stalled        Resource = "stalled" // the client made no progress while others waited for its memory
	PasswordChecks Resource = "password_checks"
	Queue          Resource = "queue" // a place among the requests in flight
	Snapshots      Resource = "snapshots"
	RateLimit      Resource = "rate_limit"
)

// Resources returns all resources.
func Resources() []Resource {
	return []Resource{Memory, Connections, Handshakes, Streams, Stalled, PasswordChecks, Queue, Snapshots, RateLimit}
}

// A Reporter records that a client was refused or reset. ctx identifies the client, as the context
// of a gRPC call does, and may be canceled.
type Reporter func(ctx context.Context, r Resource)

// Report calls f, unless it is nil.
func (f Reporter) Report(ctx context.Context, r Resource) {
	if f != nil {
		f(ctx, r)
	}
}

// For wraps a sentinel error with the resource that was lacking. The text stays the same.
func For(r Resource, err error) error { return &resourceError{err, r} }

// ResourceOf returns the resource that For has added to an error, or "".
func ResourceOf(err error) Resource {
	if e, ok := errors.AsType[*resourceError](err); ok {
		return e.resource
	}
	return ""
}

type resourceError struct {
	error
	resource Resource
}

func (e *resourceError) Unwrap() error { return e.error }
