package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

var errNoPosition = errors.New("it contains no log position")

// Recover finishes or discards an install that a crash interrupted. It is unrelated to "conclave recover".
// Call it before the state file and the log are opened. dir is the directory of the log, and state the path
// of the state file. If Recover is interrupted itself, call it again.
func Recover(dir, state string, log zerolog.Logger) error {
	return recoverInstall(state, func() (*wal.Log, error) {
		return wal.Open(dir, wal.Options{Logger: log})
	}, log)
}

// recoverInstall is Recover with a function that opens the log.
func recoverInstall(state string, open func() (*wal.Log, error), log zerolog.Logger) error {
	raw, err := durable.ReadChecked(state + intentSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		// A killed process may have removed the file without a sync of the directory.
		if err := durable.SyncDir(filepath.Dir(state)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return discardIntents(state, log) // the next install continues with a staged file
	}
	if err != nil {
		return fmt.Errorf("read the snapshot install record: %w", err)
	}

	var pending intent
	err = json.Unmarshal(raw, &pending)
	if err == nil && pending.Index == 0 {
		err = errNoPosition
	}
	if err != nil {
		cause := fmt.Errorf("%s is damaged: %w", state+intentSuffix, err)
		return problem.WithRemedies(problem.UnusableLog, cause, problem.Do(wal.WayBack))
	}

	return finishInstall(state, open, pending, log)
}

// discardStaged removes a staged file and what discardIntents removes.
func discardStaged(state string, log zerolog.Logger) error {
	return discardIntents(state, log, state+stagedSuffix)
}

// discardIntents removes the given files, and the temporary files of an interrupted write of an intent.
func discardIntents(state string, log zerolog.Logger, files ...string) error {
	entries, err := os.ReadDir(filepath.Dir(state))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries { // find the temporary files of durable.WriteChecked
		if strings.HasPrefix(strings.TrimLeft(e.Name(), "."), filepath.Base(state)+intentSuffix+".") {
			files = append(files, filepath.Join(filepath.Dir(state), e.Name()))
		}
	}

	for _, path := range files {
		switch err := os.Remove(path); {
		case err == nil:
			log.Info().Str("file", path).Msg("removed files left by an interrupted snapshot install")
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("remove files left by an interrupted snapshot install: %w", err)
		}
	}
	return nil
}

// finishInstall does the remaining steps. If the staged file is already renamed, it needs no
// check, because it was checked before the intent was written.
func finishInstall(state string, open func() (*wal.Log, error), pending intent, log zerolog.Logger) error {
	s := &swap{state: state, intent: pending}
	steps := s.steps()
	switch err := pending.verifyFile(state + stagedSuffix); {
	case errors.Is(err, fs.ErrNotExist):
		steps = steps[1:] // renamed already
	case errors.Is(err, errChecksum):
		// The log is emptied only after the renaming, so the old state and the
		// old log are intact.
		log.Error().Err(err).Str("file", state+stagedSuffix).Msg("the received snapshot is damaged on disk; continuing with the previous database")
		// The intent must be removed first: without its staged file, it means that the file was renamed.
		if err := s.removeIntent(); err != nil {
			return err
		}
		return discardStaged(state, log)
	case err != nil:
		return fmt.Errorf("verify the received snapshot: %w", err)
	}

	logs, err := open()
	if err != nil {
		return err
	}
	s.log = logs
	if err := errors.Join(runSteps(steps, nil), logs.Close()); err != nil {
		return fmt.Errorf("finish the install of %s: %w", state, err)
	}

	log.Info().Uint64("index", pending.Index).Msg("completed an interrupted snapshot install")
	return discardStaged(state, log)
}

// verifyFile returns an error unless the file has the size and checksum of the intent.
func (i intent) verifyFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	sum := crc32.New(castagnoli)
	size, err := io.Copy(sum, f)
	if err != nil {
		return err
	}
	if size != i.Size || sum.Sum32() != i.Sum {
		return fmt.Errorf("%w: found %d bytes with checksum %08x, expected %d bytes with checksum %08x", errChecksum, size, sum.Sum32(), i.Size, i.Sum)
	}
	return nil
}
