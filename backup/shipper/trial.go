package shipper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// trialDir is in Options.Dir.
	trialDir = "trial"
	// maxTrialBytes bounds the segments of one trial.
	maxTrialBytes = 64 << 20
	// trialRetry is the pause after a trial that could not be completed.
	trialRetry = time.Hour
)

// A trial is the daily test restore of continuous backup. Members cannot decrypt what they store.
// So a trial saves a snapshot, keeps unencrypted copies of the next segments beside it, and replays these.
type trial struct {
	mu      sync.Mutex
	writer  *segment.Writer // nil while no copies are wanted
	written int64
	err     error
}

// runTrials runs the trials during this member's turns, until ctx is canceled.
func (s *Shipper) runTrials(ctx context.Context) {
	for pause := s.o.TrialSpan; wait.For(ctx, pause); {
		if _, t := s.state(); !t.resumed {
			pause = s.o.TrialSpan
			continue
		}

		replayed, err := s.runTrial(ctx)
		pause = checkInterval - s.o.TrialSpan
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, backup.ErrDiffers):
			s.o.Log.Error().Err(err).Msg("the test restore of continuous backup failed")
			s.withLock(func() { s.failedTrial = "the test restore of the segments failed: " + err.Error(); s.stats.Failures++ })
			pause = trialRetry
		case err != nil:
			s.o.Log.Warn().Err(err).Msg("cannot complete the test restore of continuous backup; retrying in an hour")
			pause = trialRetry
		case replayed > 0:
			s.o.Log.Info().Int("segments", replayed).Msg("the test restore of continuous backup succeeded")
			s.withLock(func() { s.failedTrial = "" })
		}
	}
}

// runTrial runs one trial, and returns the number of segments. There are none if the cluster is idle.
func (s *Shipper) runTrial(ctx context.Context) (replayed int, err error) {
	dir := s.path(trialDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	// Copying begins first, so that no entry after the snapshot is missed.
	_, incarnation := s.o.Member.Applied()
	_ = s.trial.copyWith(&segment.Writer{Cluster: s.o.Cluster, Member: s.o.ID, Incarnation: incarnation}) // the last trial has had its result
	snapshot := filepath.Join(dir, "db")
	if _, err = s.o.Member.Save(ctx, snapshot); err == nil {
		wait.For(ctx, s.o.TrialSpan)
	}
	if err := errors.Join(err, s.trial.copyWith(nil), ctx.Err()); err != nil {
		return 0, err
	}

	local, _, err := backup.OpenStore(dir, "")
	if err != nil {
		return 0, err
	}
	store, err := segment.StoreOf(local)
	if err != nil {
		return 0, err
	}

	c, err := segment.List(ctx, store)
	if err != nil || len(c.Segments) == 0 {
		return 0, err
	}
	run := segment.Runs(c.Segments)[0]
	return len(run), s.o.Member.Replay(ctx, snapshot, segment.Reader{Store: store}, run)
}

// copyWith starts copying segments with w, or stops if w is nil. It returns and clears the previous copying error.
func (t *trial) copyWith(w *segment.Writer) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	err, t.writer, t.written, t.err = t.err, w, 0, nil
	return err
}

// copyForTrial writes an unencrypted copy of a segment, if a trial wants one.
func (s *Shipper) copyForTrial(from, to segment.Position) {
	t := &s.trial
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writer == nil || t.err != nil || t.written >= maxTrialBytes {
		return
	}

	var copied segment.Summary
	file := filepath.Join(trialDir, pendingFile)
	err := s.create(file, func(w io.Writer) (err error) {
		copied, err = t.writer.Write(w, from, to, s.entries(from, to))
		return err
	})
	if err == nil {
		err = os.Rename(s.path(file), s.path(filepath.Join(trialDir, copied.String())))
	}

	t.written += copied.Size
	if err != nil {
		t.err = fmt.Errorf("copy a segment: %w", err)
	}
}
