package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/kv"
)

// Finish is the last call of Advance. It then replaces each value that the cluster had lost with an intact
// copy of the same revision, if windows have one. The windows must belong to one branch. Finish may need space
// for a second file.
//
// Backups keep the checksums and placeholders of lost values, so that no reader mistakes one for an empty
// value. Up to the target, such a value must stay lost: requests that needed it failed in the cluster, and
// must fail in the replay too.
func (c *Cursor) Finish(ctx context.Context, target segment.Target, windows []segment.Window) error {
	if err := c.Advance(ctx, target); err != nil || len(c.Lost()) == 0 {
		return err
	}
	if err := c.RestoreLost(nil); err != nil { // the file may still have them
		return err
	}

	s := valueSearch{from: c.from, path: c.path + ".earlier", lost: c.Lost(), copies: map[string][]byte{}}
	for _, w := range windows {
		for i := range w.Bases {
			err := s.read(ctx, w, i)
			if err == nil {
				continue
			}
			if err = fmt.Errorf("search for lost values: %w", withoutPoint(err)); !isPermanent(err) {
				return err // another host may not get this error, and would build another state
			}
			c.Skipped = append(c.Skipped, err)
		}
	}

	if len(s.copies) == 0 {
		return nil
	}
	return c.RestoreLost(s.copies)
}

// A valueSearch reads lost values from the earliest state that has their revision. If a value is lost there
// already, no later state has it. So it reads only the snapshots that can help.
type valueSearch struct {
	from   segment.Reader
	path   string
	lost   []*kv.Damage      // in order of revision
	copies map[string][]byte // by ID
}

// read searches a base of a window, and the segments up to the next one.
func (s *valueSearch) read(ctx context.Context, w segment.Window, base int) (err error) {
	end := w.Last.Revision
	if base+1 < len(w.Bases) {
		end = w.Bases[base+1].Revision
	}
	nextInRange := func() bool { return len(s.lost) > 0 && s.lost[0].Revision <= end }
	if !nextInRange() {
		return nil
	}

	w.Bases = w.Bases[:base+1]
	c, err := Open(ctx, s.from, w, segment.Target{}, s.path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close(), durable.Remove(s.path)) }()

	for ; nextInRange(); s.lost = s.lost[1:] {
		damage := s.lost[0]
		if err := c.Advance(ctx, segment.Target{Revision: damage.Revision}); err != nil {
			return err
		}
		if record, err := c.ReadRecord(damage.ID, damage.Key); err == nil {
			s.copies[string(damage.ID)] = bytes.Clone(record)
		} else if !kv.IsRequestError(err) {
			return err
		}
	}
	return nil
}

// lostInRestore returns the lost values that a restored cluster would have. Without history, that leaves out
// those whose keys were overwritten or deleted since.
func (c *Cursor) lostInRestore(history bool) []*kv.Damage {
	return slices.DeleteFunc(c.Lost(), func(d *kv.Damage) bool {
		current, err := c.Range(&pb.RangeRequest{Key: d.Key, KeysOnly: true})
		replaced := len(current.GetKvs()) == 0 || current.GetKvs()[0].GetModRevision() > d.Revision
		return !history && err == nil && replaced
	})
}
