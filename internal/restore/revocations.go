package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/durable"
	"github.com/conclave-kv/conclave/internal/segment"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// removesAccess matches the changes of fsm.KeepRevocations that take something from a user or a role.
var removesAccess = regexp.MustCompile(`stays (deleted|revoked)`).MatchString

// keepRevocations applies the revocations of the newest state to the state at path.
func (r *Result) keepRevocations(ctx context.Context, path string) error {
	if r.Source == r.Choice.Head {
		return r.keepFrom(ctx, path, r.Source)
	}
	if r.Choice.Inherits(r.Source, r.At) {
		return r.keepFrom(ctx, path, r.Choice.Head)
	}
	// The newest cluster may never have had some users of the target, so their absence is no deletion.
	if err := r.keepFrom(ctx, path, r.Source); err != nil {
		return err
	}
	certain := len(r.Revoked)
	if err := r.keepFrom(ctx, path, r.Choice.Head); err != nil {
		return err
	}
	if doubtful := r.Revoked[certain:]; slices.ContainsFunc(doubtful, removesAccess) {
		return fmt.Errorf("the newest cluster began with an earlier state, and lacks users, roles or permissions of the target that it may never have had. "+
			"To restore them, pass --restore-incarnation %s, and then repeat those of these changes that were intended:\n  %s",
			r.Choice.SelectorOf(r.Source), strings.Join(doubtful, "\n  "))
	}
	return nil
}

// keepFrom builds the newest state of a branch that can be read, and applies its revocations.
func (r *Result) keepFrom(ctx context.Context, path string, b *branch.Branch) (err error) {
	later := path + ".newest"
	defer func() { err = errors.Join(err, durable.Remove(later)) }()
	keep, successor := fsm.KeepRevocations, b != r.Source
	if successor {
		keep = fsm.KeepSuccessorRevocations
	}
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
		if broken, ok := errors.AsType[*segment.BrokenError](err); ok {
			err = broken.Err
		}
		if err != nil {
			r.Unknown = err.Error()
		}
		if c == nil {
			continue
		}
		if newer := cmp.Or(cmp.Compare(c.At.Revision, r.At.Revision), cmp.Compare(c.At.Index, r.At.Index)) > 0; !newer && !successor {
			return nil
		}
		changes, err := keep(path, later)
		r.End, r.Revoked = c.At, append(r.Revoked, changes...)
		return err
	}
	return nil
}
