package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// newerPeerGrace is how long a first start that has met a newer state keeps looking for the
// newest one.
const newerPeerGrace = 2 * time.Second

// peerWaitLogInterval is the time between log lines while a start waits for a peer with another state.
const peerWaitLogInterval = 10 * time.Second

// errOlderState: a peer has a newer state than this member, which must begin without a state.
var errOlderState = errors.New("a peer has a newer state")

// newerPeers are initial members whose state, taken over from an etcd, is newer than this member's.
type newerPeers struct {
	mu     sync.Mutex
	newest uint64 // member ID, 0: none
	state  datadir.InitialState
}

// add records a member with a newer state, and reports whether it is the first.
func (r *newerPeers) add(id uint64, b datadir.InitialState) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	first = r.newest == 0
	if first || b.Compare(r.state) > 0 {
		r.newest = id
		r.state = b
	}
	return first
}

// awaitMatchingPeers waits until no running initial member has a different initial state than this one. If one
// has a newer state, yieldToNewerPeer ends this start first.
func (g *peerGate) awaitMatchingPeers(ctx context.Context) error {
	if g.host.ID.Added() || g.host.ID.Started {
		return nil
	}

	refuses := func(p mesh.PeerStatus) bool {
		return !connected(p) && errors.Is(p.LastError, mesh.ErrNotMember)
	}

	logTick := time.Tick(peerWaitLogInterval)
	for {
		changed := g.mesh.Changed()
		peers := g.mesh.Peers()
		i := slices.IndexFunc(peers, refuses)
		if !g.newerPeers.found() && i < 0 {
			return nil
		}

		select {
		case <-changed:
		case <-logTick:
			if i >= 0 {
				g.log.Info().Func(logging.Member("peer", peers[i].ID)).AnErr("refusal", peers[i].LastError).Msg("waiting for an initial member that does not accept this member yet")
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *newerPeers) found() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != 0
}

// A stateConflict refuses a peer until one of the two members has yielded to the other.
type stateConflict struct{ text string }

func (r stateConflict) Error() string { return r.text }

func (r stateConflict) Is(target error) bool { return target == mesh.ErrNotMember }

// compareEtcdStates refuses an initial member that started with another state than this one, if either state
// was etcd's. The member with the older state stops and says what to do; the newest one waits.
func (g *peerGate) compareEtcdStates(h mesh.Hello) error {
	ours := datadir.InitialStateOf(g.host.ID.Instance)
	theirs := datadir.InitialStateOf(h.Instance)
	text := fmt.Sprintf("%s started with %s, and %s with %s", g.memberLabel(h.From), theirs, g.memberLabel(g.host.ID.MemberID), ours)
	conflict := takeover.Conflict{
		Self: g.memberLabel(g.host.ID.MemberID), Peer: g.memberLabel(h.From), Order: ours.Compare(theirs),
		Formed: g.ranBefore || g.openedMachine.Load() != nil, Leaderless: g.leader() == 0,
	}
	switch advice, yield := conflict.Resolve(); {
	case advice != "":
		return fmt.Errorf("%s, %s", text, advice)
	case yield && g.newerPeers.add(h.From, theirs):
		g.wg.Go(g.yieldToNewerPeer)
	}
	return stateConflict{text}
}

// yieldToNewerPeer ends the start of a member whose state is not the newest.
func (g *peerGate) yieldToNewerPeer() {
	if !wait.For(g.ctx, newerPeerGrace) {
		return
	}
	if g.openedMachine.Load() != nil {
		return // the cluster has formed already
	}

	g.newerPeers.mu.Lock()
	defer g.newerPeers.mu.Unlock()
	dirAdvice := "a new, empty --data-dir"
	if g.host.Fresh {
		dirAdvice = "this --data-dir"
	}
	g.fail(fmt.Errorf("--data-dir %q: %w: member %s is the newest, with %s, and this member, %s, has %s; "+
		"if this member should have data, check --data-dir and that its disk is mounted. If a member has not started yet, start it first, because it may be newer still. Otherwise "+
		"start this member with %s and --initial-cluster-state existing while the newest is running, so that it replicates the data from there",
		g.host.Dir.Path, errOlderState, g.memberLabel(g.newerPeers.newest), g.newerPeers.state, g.memberLabel(g.host.ID.MemberID), datadir.InitialStateOf(g.host.ID.Instance), dirAdvice))
}

// discardIfOlder removes the files of a first start that yields to a newer state. Its error
// tells the operator to start again with the same directory.
func (g *peerGate) discardIfOlder(ctx context.Context) {
	if g.host.Fresh && errors.Is(context.Cause(ctx), errOlderState) {
		g.host.Dir.Discard()
	}
}
