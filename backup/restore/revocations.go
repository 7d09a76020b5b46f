package restore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// keepRevocations applies the revocations of the newest state to the state at path.
func (r *Result) keepRevocations(ctx context.Context, path string) error {
	// If the newest cluster came from before the target, it may lack users only because it never had them.
	fork := r.Choice.ForkFrom(r.Source).Time
	r.beside = r.Source != r.Choice.Head && !fork.IsZero() && fork.Unix() < r.At.Time.Unix()
	if r.beside {
		if err := r.keepFrom(ctx, path, r.Source); err != nil {
			return err
		}
	}
	return r.keepFrom(ctx, path, r.Choice.Head)
}

// keepFrom builds the newest state of a branch that can be read, and applies its revocations.
func (r *Result) keepFrom(ctx context.Context, path string, b *branch.Branch) (err error) {
	newestPath := path + ".newest"
	successor := b != r.Source
	defer func() { err = errors.Join(err, durable.Remove(newestPath)) }()

	// Start with the newest window, and fall back to an earlier one if it has no usable snapshot.
	for _, w := range slices.Backward(b.Windows()) {
		if !successor && w.Last.Revision < r.At.Revision {
			break
		}

		c, err := Open(ctx, r.From, w, segment.Target{}, newestPath)
		if err == nil {
			err = c.Advance(ctx, segment.Target{})
			if closeErr := c.Close(); closeErr != nil {
				return closeErr
			}
		}
		if err != nil && !isPermanent(err) {
			return err
		}

		if err != nil {
			r.Unknown = withoutPoint(err).Error()
		}
		if c == nil {
			continue
		}
		if newer := cmp.Or(cmp.Compare(c.At.Revision, r.At.Revision), cmp.Compare(c.At.Index, r.At.Index)) > 0; !newer && !successor && !r.beside {
			return nil
		}

		if r.newest, err = fsm.ReadAccess(newestPath); err != nil {
			return err
		}

		var changes []string
		if successor {
			changes, err = fsm.KeepSuccessorRevocations(path, newestPath, r.beside)
		} else {
			changes, err = fsm.KeepRevocations(path, newestPath)
		}
		r.End = c.At
		r.Revoked = append(r.Revoked, changes...)
		return err
	}
	return nil
}
