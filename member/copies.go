package member

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// ErrNoRejection: the cluster rejects no copy of that member.
var ErrNoRejection = errors.New("no copy of the member is rejected")

const (
	// maxSightings bounds the sightings that are remembered, and those that wait for a survey.
	maxSightings = 64
	// sightingTTL is how long a sighting counts as a conflict.
	sightingTTL = time.Minute
	// surveyTimeout bounds a survey, and is the least time between two for the same sighting.
	surveyTimeout = 2 * time.Second
)

// sighting is a second process under a member's ID.
type sighting struct {
	id     uint64
	starts string
}

func (s sighting) rejected(members *fsm.Members) bool {
	_, found := copies.Find(members.Copies(), s.id, s.starts)
	return found
}

type sightings struct {
	queue chan sighting
	mu    sync.Mutex
	seen  map[sighting]time.Time // when it was last queued
}

// SawCopy reports a second process under a member's ID, which may be this member's own. If a quorum
// works with the first process, the cluster then rejects the second. SawCopy does not block.
func (m *Member) SawCopy(id uint64, starts string) {
	s := sighting{id, starts}
	recent := &m.sightings
	recent.mu.Lock()
	defer recent.mu.Unlock()

	last, known := recent.seen[s]
	if time.Since(last) < surveyTimeout || s.rejected(m.View().Members) {
		return
	}

	if !known && len(recent.seen) >= maxSightings {
		delete(recent.seen, slices.MinFunc(slices.Collect(maps.Keys(recent.seen)), func(a, b sighting) int {
			return recent.seen[a].Compare(recent.seen[b])
		}))
	}
	recent.seen[s] = time.Now()

	select {
	case recent.queue <- s:
	default: // the process dials again
	}
}

// CopyConflicts returns the sorted IDs of the members of which this one has seen a second process
// within the last minute that the cluster has not rejected. An operator must stop one of the two.
func (m *Member) CopyConflicts() (ids []uint64) {
	m.sightings.mu.Lock()
	defer m.sightings.mu.Unlock()
	members := m.View().Members
	for s, at := range m.sightings.seen {
		if _, listed := members.Get(s.id); listed && time.Since(at) < sightingTTL && !s.rejected(members) {
			ids = append(ids, s.id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// logRejections logs new rejections. It forgets their sightings, which must not turn into conflicts
// when a rejection is lifted.
func (m *Member) logRejections(old, current *fsm.Members) {
	for _, r := range current.Copies() {
		if !slices.Contains(old.Copies(), r) {
			m.cfg.Log.Warn().Func(logging.Member("member-id", r.Member)).Str("copy", r.Copy).Str("original", r.Original).
				Msg("rejected a process that runs on a copy of a member's data directory; stop it, or see conclave member accept-copy --help")
		}
	}

	m.sightings.mu.Lock()
	defer m.sightings.mu.Unlock()
	maps.DeleteFunc(m.sightings.seen, func(s sighting, _ time.Time) bool { return s.rejected(current) })
}

func (m *Member) rejectCopies() {
	for {
		select {
		case <-m.ctx.Done():
			return
		case s := <-m.sightings.queue:
			if err := m.rejectCopy(s); err != nil && m.ctx.Err() == nil {
				m.cfg.Log.Warn().Err(err).Func(logging.Member("member-id", s.id)).Msg("failed to record the rejection of a copy")
			}
		}
	}
}

// rejectCopy proposes a rejection if the members can tell that a sighting is the copy.
func (m *Member) rejectCopy(s sighting) error {
	members := m.View().Members
	newcomer := copies.Current(s.starts)
	if newcomer == "" || !m.View().Served() || s.rejected(members) {
		return nil
	}
	original := originalOf(members.All(), m.surveyStarts(members.All(), s.id), newcomer)
	if original == "" {
		return nil
	}
	return m.proposeInternal(m.ctx, fsm.KindCopy, &conclavepb.CopyRejection{Member: s.id, Copy: newcomer, Original: original})
}

// originalOf returns the start that a majority of the voters works with. It returns "" if there is
// none, or if any member works with the newcomer. starts has the answer of each member.
func originalOf(members []fsm.Member, starts []string, newcomer string) string {
	if slices.Contains(starts, newcomer) {
		return ""
	}

	voters := 0
	votes := map[string]int{}
	for i, e := range members {
		if !e.Learner && !e.Pending {
			voters++
			votes[starts[i]]++
		}
	}

	for start, n := range votes {
		if n > voters/2 {
			return start
		}
	}
	return ""
}

// surveyStarts returns for each member the start of member id that it works with, or "" if that is unknown.
func (m *Member) surveyStarts(members []fsm.Member, id uint64) []string {
	ctx, cancel := context.WithTimeout(m.ctx, surveyTimeout)
	defer cancel()

	starts := make([]string, len(members))
	var requests sync.WaitGroup
	for i, e := range members {
		requests.Go(func() {
			if e.ID == m.cfg.ID {
				starts[i] = m.startOf(id)
			} else if resp, err := m.mesh.Call(ctx, e.ID, kindStart, binary.BigEndian.AppendUint64(nil, id)); err == nil {
				starts[i] = string(resp)
			}
		})
	}
	requests.Wait()
	return starts
}

func (m *Member) handleStart(_ context.Context, _ uint64, request []byte) ([]byte, error) {
	if len(request) != 8 {
		return nil, errors.New("malformed member ID")
	}
	return []byte(m.startOf(binary.BigEndian.Uint64(request))), nil
}

func (m *Member) startOf(id uint64) string {
	if id == m.cfg.ID {
		return copies.Current(m.cfg.Starts)
	}
	for _, p := range m.mesh.Peers() {
		if p.ID == id && (p.Inbound || p.Outbound) {
			return copies.Current(p.Starts)
		}
	}
	return ""
}

// AcceptCopy lifts all rejections of a member. Errors: ErrMemberNotFound, ErrNoRejection, those of
// Confirm and of a proposal.
func (m *Member) AcceptCopy(ctx context.Context, r *conclavepb.AcceptCopyRequest) (*conclavepb.AcceptCopyResponse, error) {
	if err := m.Confirm(ctx, conclavepb.Membership_AcceptCopy_FullMethodName, r); err != nil {
		return nil, err
	}

	members := m.View().Members
	resp := &conclavepb.AcceptCopyResponse{Member: r.GetMember()}
	if _, listed := members.Get(resp.Member); !listed {
		return nil, ErrMemberNotFound
	}

	for _, c := range members.Copies() {
		if c.Member == resp.Member {
			resp.Lifted++
		}
	}
	if resp.Lifted == 0 {
		return nil, ErrNoRejection
	}

	if err := m.proposeInternal(ctx, fsm.KindCopy, &conclavepb.CopyRejection{Member: resp.Member, Lift: true}); err != nil {
		return nil, err
	}
	m.cfg.Log.Info().Func(logging.Member("member-id", resp.Member)).Msg("lifted the rejection of a member's copies")
	return resp, nil
}
