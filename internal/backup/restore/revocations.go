package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// keepRevocations applies the revocations of the newest state to the state at path.
func (r *Result) keepRevocations(ctx context.Context, path string) (err error) {
	if r.Source == r.Choice.Head {
		return r.keepFrom(ctx, path, r.Source, "")
	}
	// If the newest cluster came from before the target, it may lack users only because it never had them.
	fork, at := "", segment.Target{Time: r.Choice.ForkFrom(r.Source).Time}
	if w, outside := segment.Find(r.Source.Windows(), at); outside == nil && !at.Time.IsZero() && at.Time.Unix() < r.At.Time.Unix() {
		fork = path + ".fork"
		defer func() { err = errors.Join(err, durable.Remove(fork)) }()
		c, err := Open(ctx, r.From, w, at, fork)
		if err == nil {
			err = errors.Join(c.Advance(ctx, at), c.Close())
		}
		if err == nil {
			err = r.keepFrom(ctx, path, r.Source, "")
		}
		if err != nil {
			return fmt.Errorf("read the state that incarnation %s came from: %w", r.Choice.Head.ID, err)
		}
	}
	return r.keepFrom(ctx, path, r.Choice.Head, fork)
}

// keepFrom builds the newest state of a branch that can be read, and applies its revocations. fork is as
// for fsm.KeepSuccessorRevocations.
func (r *Result) keepFrom(ctx context.Context, path string, b *branch.Branch, fork string) (err error) {
	later, successor := path+".newest", b != r.Source
	defer func() { err = errors.Join(err, durable.Remove(later)) }()
	for _, w := range slices.Backward(b.Windows()) {
		if !successor && w.Last.Revision < r.At.Revision {
			break
		}
		c, err := Open(ctx, r.From, w, segment.Target{}, later)
		if err == nil {
			err = c.Advance(ctx, segment.Target{})
			if failed := c.Close(); failed != nil {
				return failed
			}
		}
		if err != nil && !permanent(err) {
			return err
		}
		if err != nil {
			r.Unknown = withoutPoint(err).Error()
		}
		if c == nil {
			continue
		}
		if newer := cmp.Or(cmp.Compare(c.At.Revision, r.At.Revision), cmp.Compare(c.At.Index, r.At.Index)) > 0; !newer && !successor {
			return nil
		}
		var changes []string
		if successor {
			changes, err = fsm.KeepSuccessorRevocations(path, later, fork)
		} else {
			changes, err = fsm.KeepRevocations(path, later)
		}
		r.End, r.Revoked = c.At, append(r.Revoked, changes...)
		return err
	}
	return nil
}
