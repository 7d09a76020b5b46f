package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Service asks a member about its service to clients.
type Service interface {
	// Read makes the smallest possible read. With serializable it asks only this member.
	Read(ctx context.Context, serializable bool) error
	// Corrupt reports whether its data differs from that of the other members.
	Corrupt() bool
	// Repairing fails while it has damaged values.
	Repairing() error
	Learner(context.Context) (bool, error)
	// Stuck is how long the current write to the log has taken, and Patience is how long a
	// write may take.
	Stuck() time.Duration
	Patience() time.Duration
}

// Serving lists the checks of /readyz, or with Live those of /livez. They have etcd's names,
// and fail only if something keeps this member from serving.
func Serving(reader Reader) []Check {
	return slices.DeleteFunc(All(), func(c Check) bool { return c.Service == nil || c.Readers&reader == 0 })
}

func noCorruption(_ context.Context, s Service) error {
	if s.Corrupt() {
		return errors.New("alarm activated: CORRUPT")
	}
	return s.Repairing()
}

// serializableRead checks whether this member works at all. Reads come from memory and succeed
// even if the disk hangs, so it checks the disk too.
func serializableRead(ctx context.Context, s Service) error {
	if stuck := s.Stuck(); stuck > s.Patience() {
		return fmt.Errorf("a write to the log has been stalled for %v", stuck.Round(100*time.Millisecond))
	}
	return s.Read(ctx, true)
}

func linearizableRead(ctx context.Context, s Service) error { return s.Read(ctx, false) }

func nonLearner(ctx context.Context, s Service) error {
	learner, err := s.Learner(ctx)
	if err == nil && learner {
		err = errors.New("not supported for learner")
	}
	return err
}
