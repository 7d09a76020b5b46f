package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/offline"
)

// Check replays segments onto the unencrypted snapshot at path, which it changes. want is the
// cluster's hash at the revision of the last segment. Error: backup.ErrDiffers if a restore would not
// result in the cluster's keys. Any other error means that the comparison failed.
func Check(ctx context.Context, path string, from segment.Reader, segments segment.Run, want kv.Hash) (err error) {
	end := segments.End()
	c := &Cursor{from: from, window: segment.Window{Segments: segments, Last: segment.Point{Index: end.Last, Revision: end.Revision}}}
	if c.Replay, err = offline.OpenReplay(path); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	c.At.Revision = c.Revision()
	err = withoutPoint(c.Advance(ctx, segment.Target{}))
	if errors.Is(err, offline.ErrDiverged) || errors.Is(err, segment.ErrDamaged) {
		return fmt.Errorf("%w: %w", backup.ErrDiffers, err)
	} else if err != nil {
		return err
	}

	switch got, err := c.HashKV(end.Revision); {
	case err != nil:
		return err
	case got.CompactRev != want.CompactRev:
		return errors.New("the cluster compacted its history during the check")
	case got.Sum != want.Sum:
		return fmt.Errorf("%w: at revision %d the restored keys have the hash %08x, and the cluster's %08x", backup.ErrDiffers, end.Revision, got.Sum, want.Sum)
	}
	return nil
}
