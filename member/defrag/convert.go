package defrag

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// convertPace is for a conversion, which all members do at the same time.
var convertPace = pace{pauseFactor: 2, rate: 64 << 20}

// Convert replaces a legacy state file by a checksummed copy, if accept returns nil for the complete copy.
// It waits for a running defragmentation. Errors: too little space, those of accept and of fsm.
func (d *Defragmenter) Convert(ctx context.Context, accept func(*fsm.Defrag) error) error {
	old, err := d.convert(ctx, accept)
	if err == nil {
		d.drain(ctx, old)
	}
	return err
}

func (d *Defragmenter) convert(ctx context.Context, accept func(*fsm.Defrag) error) (old *fsm.Replaced, err error) {
	d.copying.Lock()
	defer d.copying.Unlock()
	if err := d.checkConvertSpace(); err != nil {
		d.logNoSpace.Do(func() { d.cfg.Log.Warn().Err(err).Msg("cannot add checksums to the database yet") })
		return nil, err
	}

	start := time.Now()
	run, err := d.machine.Convert()
	if err != nil {
		return nil, err
	}
	if run.Size() > autoMinFreeBytes {
		d.cfg.Log.Info().Int64("current-db-size-in-use-bytes", run.Size()).Msg("adding checksums to the database")
	}

	if err = d.copy(ctx, run, convertPace, func() error { return nil }); err == nil {
		err = accept(run)
	}
	if err == nil {
		old, err = run.Finish()
	}
	if err := errors.Join(err, run.Abort()); err != nil { // after Finish, Abort does nothing
		return nil, err
	}

	d.cfg.Log.Info().Dur("took", time.Since(start)).Msg("added checksums to the database")
	return old, nil
}

// checkConvertSpace returns an error if the disk has no room for the copy. Checksums make the smallest
// records a quarter larger. A small file is copied too quickly to need all of Margin.
func (d *Defragmenter) checkConvertSpace() error {
	_, inUse, err := d.machine.Size()
	if err != nil {
		return err
	}
	dir := filepath.Dir(d.machine.Path())
	free, err := d.cfg.DiskFree(dir)
	if err != nil {
		return fmt.Errorf("free space in %s: %w", dir, err)
	}
	if need := inUse + inUse/4 + min(Margin, 16*inUse); free < need {
		return fmt.Errorf("not enough free disk space: the checksummed copy needs %s in %s, and %s are free; it starts automatically when there is room",
			humanize.Bytes(uint64(need)), dir, humanize.Bytes(uint64(free)))
	}
	return nil
}
