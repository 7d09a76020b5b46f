package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// ErrNoAgreement: too few of the planned members have the same plan.
var ErrNoAgreement = errors.New("the initial members disagree about the initial cluster")

const (
	// refusalGracePeriod is how long a first start that has reached a majority waits for the other
	// members, because one of them may object.
	refusalGracePeriod = time.Second
	// While too few peers have recorded a start, the member claims it again: after claimRetry,
	// then after pauses that double up to maxClaimRetry, or as soon as a connection changes.
	claimRetry    = 5 * time.Millisecond
	maxClaimRetry = 10 * time.Second
	// claimTimeout bounds one request to one peer.
	claimTimeout = 5 * time.Second
)

// FirstStart is the first start of a member. Before it may vote, a majority of the planned
// members must record with which data directory it started.
type FirstStart struct {
	Mesh    *Mesh
	Claims  *Claims
	Self    uint64
	Members []uint64 // the planned members, self among them
	// Joining says that this member was added to a running cluster. Then a majority of the other
	// members must record its start. A running cluster always has such a majority, and two data
	// directories cannot both get one.
	Joining bool
	// All requires that every planned member is reached, and not only a majority. So if a member
	// already belongs to a cluster, the others cannot form a second one.
	All      bool
	Instance string // of the data directory this member starts with
	// Prepare creates the data directory. It is called once, when a majority has the same plan and no
	// connected peer objects. A start that fails earlier leaves nothing on disk.
	Prepare func() error
	// Undo removes what Prepare created. It is called if a peer objects later.
	Undo func()
	// ClaimsPath is the file that keeps the Claims from then on.
	ClaimsPath string
	// Hopeless reports that a connection's error is permanent: the peer belongs to
	// another cluster, or is another member. May be nil.
	Hopeless func(error) bool
	// Waiting is called with the reason why Agree still waits, whenever that changes. May be
	// nil.
	Waiting func(missing string)
	Log     zerolog.Logger
}

func (s FirstStart) reportWaiting(format string, args ...any) {
	if s.Waiting != nil {
		s.Waiting(fmt.Sprintf(format, args...))
	}
}

// Agree returns when a majority of the planned members, self included, has the same plan and has durably
// recorded which data directory this member starts with. A peer with a session has the same plan, because
// sessions open only between members with the same cluster ID, which is a hash of the plan. A majority does
// not form a cluster while another planned member responds but rejects this one.
func (s FirstStart) Agree(ctx context.Context) error {
	if err := s.awaitSessions(ctx); err != nil {
		return err
	}
	if err := s.Prepare(); err != nil {
		return err
	}

	if err := s.Claims.keep(s.ClaimsPath); err != nil {
		return err
	}
	if err := s.Claims.claim(s.Self, s.Instance); err != nil {
		return err
	}
	s.Claims.Serve(s.Mesh)

	recorded, err := s.recordStart(ctx, s.quorum())
	var refused *mesh.RefusedError
	refusedBeforeRecorded := errors.As(err, &refused) && !recorded
	if errors.Is(err, ErrClaimed) || refusedBeforeRecorded {
		s.Undo()
	}
	return err
}

// TellAll asks the remaining members to record the start too, until all have answered or ctx
// ends. If this member later loses its data directory, any of them notices. A refusal changes
// nothing, because the majority has decided.
func (s FirstStart) TellAll(ctx context.Context) {
	payload, err := s.encodeClaim(true)
	if err != nil {
		return // cannot happen: the message has only scalar fields
	}

	notified := map[uint64]bool{s.Self: true}
	retry := wait.Backoff{Min: claimRetry, Max: maxClaimRetry}
	for {
		changed := s.Mesh.Changed()
		for _, id := range s.Members {
			if notified[id] {
				continue
			}
			err := s.claimAt(ctx, id, payload)
			var refused *mesh.CallError
			alreadyClaimed := errors.As(err, &refused) && refused.Code == codeClaimed
			if err == nil || alreadyClaimed {
				notified[id] = true
			}
			if refused != nil {
				s.Log.Debug().Func(logging.Member("remote-peer-id", id)).Err(err).Msg("a peer has not recorded this member's data directory")
			}
		}

		if len(notified) >= len(s.Members) {
			return
		}
		select {
		case <-changed:
		case <-time.After(retry.Next()):
		case <-ctx.Done():
			return
		}
	}
}

// encodeClaim encodes this member's claim. recorded says that a majority has recorded it already.
func (s FirstStart) encodeClaim(recorded bool) ([]byte, error) {
	return proto.Marshal(&conclavepb.Claim{Member: s.Self, Instance: s.Instance, Recorded: recorded})
}

func (s FirstStart) quorum() int {
	if s.Joining {
		return 1 + (len(s.Members)-1)/2 + 1 // this member, and a majority of the others
	}
	return len(s.Members)/2 + 1
}

// needed returns how many members must be reached, self included.
func (s FirstStart) needed() int {
	if s.All {
		return len(s.Members)
	}
	return s.quorum()
}

// awaitSessions waits until enough members are reachable.
func (s FirstStart) awaitSessions(ctx context.Context) error {
	var grace <-chan time.Time // runs once there is a majority
	graceOver := false
	rejections := map[uint64]string{}

	for {
		changed := s.Mesh.Changed()
		peers := s.Mesh.Peers()
		reached, missing, err := s.countReached(peers)
		if err != nil {
			return err
		}

		doubts, rejected := s.blockingPeers(peers, rejections)
		switch enough := reached >= s.needed(); {
		case !enough:
			grace = nil
			graceOver = false
		case len(doubts) == 0 && (graceOver || allPeersDecided(peers, s.Joining)):
			return nil
		case graceOver && rejected:
			return fmt.Errorf("%w: %s", ErrNoAgreement, strings.Join(doubts, "; "))
		case grace == nil:
			grace = time.After(refusalGracePeriod)
		}

		if graceOver {
			s.reportWaiting("a majority is reachable, but a cluster may already exist at %s", strings.Join(doubts, "; "))
		} else {
			s.reportWaiting("%d of %d members are reachable, %d are required; missing %s", reached, len(s.Members), s.needed(), strings.Join(missing, "; "))
		}

		select {
		case <-grace:
			graceOver = true
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: reached %d of %d, missing %s", ctx.Err(), reached, len(s.Members), strings.Join(missing, ", "))
		}
	}
}

// blockingPeers lists the planned members that keep a majority from forming a cluster, because they may
// belong to an existing one. Only a member whose address accepts no connection counts as absent.
// rejections records who has rejected this member: such a peer remains evidence of a cluster after
// it stops, until it accepts this member. rejected reports whether one of them still rejects it.
func (s FirstStart) blockingPeers(peers []mesh.PeerStatus, rejections map[uint64]string) (doubts []string, rejected bool) {
	for _, p := range peers {
		switch {
		case s.Joining || !slices.Contains(s.Members, p.ID):
		case connected(p):
			delete(rejections, p.ID)
		case s.isRejection(p.LastError):
			rejections[p.ID] = p.WhyMissing()
			rejected = true
			doubts = append(doubts, p.WhyMissing())
		case rejections[p.ID] != "":
			doubts = append(doubts, rejections[p.ID]+", which has since stopped; correct its configuration and restart it")
		case p.LastError == nil, errors.Is(p.LastError, mesh.ErrHandshake): // not tried yet, or hangs
			doubts = append(doubts, p.WhyMissing())
		}
	}
	return doubts, rejected
}

// isRejection reports whether a connection failed because one side does not accept the other.
func (s FirstStart) isRejection(err error) bool {
	refused, ok := errors.AsType[*mesh.RefusedError](err)
	refusedPermanently := ok && !refused.Passing()
	return refusedPermanently || s.isPermanent(err)
}

func (s FirstStart) isPermanent(err error) bool { return s.Hopeless != nil && s.Hopeless(err) }

// permanentRefusal returns a peer's permanent refusal of this member, or nil. A refusal may also be transient: the peer
// is shutting down, has not heard of this member yet, or still has connections of an earlier attempt (see
// Mesh.Duplicate).
func permanentRefusal(p mesh.PeerStatus) error {
	if refused, ok := errors.AsType[*mesh.RefusedError](p.LastError); ok && refused.ByPeer && !refused.Passing() {
		return fmt.Errorf("%s: %w", strings.Join(p.URLs, ","), refused)
	}
	return nil
}

// connected reports whether a peer has a connection in either direction.
func connected(p mesh.PeerStatus) bool { return p.Inbound || p.Outbound }

// countReached counts the members that are reached. It fails when a peer objects to this
// member's start, or when so many peers have another plan that too few are left.
func (s FirstStart) countReached(peers []mesh.PeerStatus) (reached int, missing []string, err error) {
	reached = 1 // this member
	var mismatched []string
	for _, p := range peers {
		switch objection := permanentRefusal(p); {
		case connected(p):
			reached++
			continue
		case errors.Is(p.LastError, mesh.ErrOtherCluster), s.isPermanent(p.LastError):
			mismatched = append(mismatched, fmt.Sprintf("%s: %v", strings.Join(p.URLs, ","), p.LastError))
		case objection != nil:
			return 0, nil, objection
		case !s.Joining && s.isRejection(p.LastError):
			mismatched = append(mismatched, p.WhyMissing())
		}
		missing = append(missing, p.WhyMissing())
	}

	if len(s.Members)-len(mismatched) < s.needed() {
		return 0, nil, fmt.Errorf("%w: %s", ErrNoAgreement, strings.Join(mismatched, "; "))
	}
	return reached, missing, nil
}

// allPeersDecided reports whether no peer can still object. Each peer must have accepted a connection from this
// member, because a peer that has only dialed may still refuse it. If this member joins, a peer may also be
// unreachable. An initial member may not: it may have a restored state, and the others must not begin without
// that.
func allPeersDecided(peers []mesh.PeerStatus, joining bool) bool {
	return !slices.ContainsFunc(peers, func(p mesh.PeerStatus) bool {
		unreachable := !p.Inbound && p.LastError != nil
		excused := joining && unreachable
		return !p.Outbound && !excused
	})
}

// findRefusal returns the permanent refusal of a peer that is not connected, or nil.
func (s FirstStart) findRefusal() error {
	for _, p := range s.Mesh.Peers() {
		if err := permanentRefusal(p); err != nil && !connected(p) {
			return err
		}
	}
	return nil
}

// recordStart waits until needed members have recorded the start. Until the first peer has
// recorded it, an objection ends the wait. After an error, recorded says whether a peer may have
// recorded the start anyway. Then the directory must be kept.
func (s FirstStart) recordStart(ctx context.Context, needed int) (recorded bool, err error) {
	payload, err := s.encodeClaim(false)
	if err != nil {
		return false, err
	}

	granted := map[uint64]bool{s.Self: true}
	retry := wait.Backoff{Min: claimRetry, Max: maxClaimRetry}
	for len(granted) < needed {
		changed := s.Mesh.Changed()
		if len(granted) == 1 {
			if err := s.findRefusal(); err != nil {
				return recorded, err
			}
		}

		for _, id := range s.Members {
			if granted[id] {
				continue
			}
			err := s.claimAt(ctx, id, payload)
			var refused *mesh.CallError
			switch {
			case err == nil:
				granted[id] = true
				recorded = true
			case errors.As(err, &refused) && refused.Code == codeClaimed:
				return recorded, fmt.Errorf("%w: %s", ErrClaimed, refused.Text)
			case !errors.Is(err, mesh.ErrUnreachable) && !errors.Is(err, mesh.ErrBusy):
				recorded = true // the outcome is unknown, so the peer may have recorded it
			}
		}
		if len(granted) >= needed {
			break
		}

		s.reportWaiting("%d of %d members have recorded this start, %d are required", len(granted), len(s.Members), needed)
		select {
		case <-changed:
		case <-time.After(retry.Next()):
		case <-ctx.Done():
			return recorded, fmt.Errorf("%w: the start was recorded by %d of %d members", ctx.Err(), len(granted), len(s.Members))
		}
	}
	return true, nil
}

func (s FirstStart) claimAt(ctx context.Context, id uint64, payload []byte) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	_, err := s.Mesh.Call(ctx, id, kindClaim, payload)
	return err
}
