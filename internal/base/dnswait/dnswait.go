package dnswait

import (
	"context"
	"sync/atomic"
	"time"
)

type (
	deadlineKey struct{}
	lookupKey   struct{}
)

// WithDeadline tells lookups when their result is needed. It does not cancel them.
func WithDeadline(ctx context.Context, deadline time.Time) context.Context {
	return context.WithValue(ctx, deadlineKey{}, deadline)
}

// Deadline returns the earlier of the context's own deadline and that of WithDeadline, unless the latter has passed.
func Deadline(ctx context.Context) (time.Time, bool) {
	own, hasOwn := ctx.Deadline()
	needed, _ := ctx.Value(deadlineKey{}).(time.Time)

	earlier := !hasOwn || needed.Before(own)
	if earlier && needed.After(time.Now()) {
		return needed, true
	}
	return own, hasOwn
}

// Lookup is the state of a dial's lookup. The zero value is ready, and safe for concurrent use.
type Lookup struct{ err atomic.Pointer[error] }

// Watch returns a context whose dial reports to l, and knows the deadline of ctx.
func (l *Lookup) Watch(ctx context.Context) context.Context {
	if deadline, ok := Deadline(ctx); ok {
		ctx = WithDeadline(ctx, deadline)
	}
	return context.WithValue(ctx, lookupKey{}, l)
}

// Err returns why the dial has no address yet, or nil.
func (l *Lookup) Err() error {
	if err := l.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Report sets the error of the Lookup that watches ctx, if there is one.
func Report(ctx context.Context, err error) {
	if l, ok := ctx.Value(lookupKey{}).(*Lookup); ok {
		l.err.Store(&err)
	}
}
