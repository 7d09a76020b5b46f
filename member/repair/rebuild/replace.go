package rebuild

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// mergedSuffix ends the name of the file that a merge writes.
const mergedSuffix = ".salvaged"

// pull replaces the state file with a verified copy of a peer's, at index atLeast or beyond. It returns
// where the previous file is kept. The log must be closed and readable; see raftstore.Adopt.
func (s *Stage) pull(ctx context.Context, peer, atLeast uint64) (aside string, err error) {
	r, err := raftstore.Fetch(ctx, s.Mesh, peer, atLeast, s.State)
	if err != nil {
		return "", err
	}
	index, term, err := s.verify(r.Path)
	if err == nil && (index != r.Index || term != r.Term) {
		err = fmt.Errorf("the copy is at index %d of term %d, not at %d of term %d", index, term, r.Index, r.Term)
	}
	if err != nil {
		return "", errors.Join(err, durable.Remove(r.Path))
	}
	return s.adopt(r)
}

// adopt makes r the state file.
func (s *Stage) adopt(r *raftstore.Replacement) (aside string, err error) {
	s.values.close()
	if aside, err = raftstore.Adopt(s.WAL, s.State, r, s.Logger); err == nil {
		return aside, nil
	}
	// An intent may be left. The next attempt must not write the file that it names.
	if recoverErr := raftstore.Recover(s.WAL, s.State, s.Logger); recoverErr != nil {
		return "", finalError{errors.Join(err, recoverErr)}
	}
	return "", errors.Join(err, durable.Remove(r.Path))
}

// verify checks a replacement completely, and returns its position.
func (s *Stage) verify(path string) (index, term uint64, err error) {
	index, term, incarnation, err := fsm.CheckFile(fsm.Options{Path: path, Quota: s.Quota, Log: s.Logger})
	bothKnown := incarnation != "" && s.Incarnation != ""
	if err == nil && bothKnown && incarnation != s.Incarnation {
		err = fmt.Errorf("the copy belongs to another cluster (incarnation %.32q, not %.32q)", incarnation, s.Incarnation)
	}
	return index, term, err
}

// merge replaces the state file with one from Options.Merge.
func (s *Stage) merge(ctx context.Context) (aside string, err error) {
	s.setProgress("no healthy member is reachable; combining the intact parts of damaged databases")
	s.values.close()
	for id := range s.failures {
		s.failures[id]++ // so that the next round pulls again
	}

	r := &raftstore.Replacement{Path: s.State + mergedSuffix}
	if err = durable.Remove(r.Path); err == nil {
		err = s.Merge(ctx, s, r.Path)
	}
	if err == nil {
		r.Index, r.Term, err = s.verify(r.Path)
	}
	if err == nil {
		return s.adopt(r)
	}

	if s.mergeExhausted = errors.Is(err, ErrUnrecoverable) || s.isOnlyMember(); s.mergeExhausted {
		s.Logger.Warn().Err(err).Msg("cannot merge the damaged databases")
		return "", errors.Join(err, durable.Remove(r.Path))
	}
	return "", attemptError{errors.Join(fmt.Errorf("merge the damaged databases: %w", err), durable.Remove(r.Path))}
}

func (s *Stage) isOnlyMember() bool { return len(s.Members().GetServers()) <= 1 }
