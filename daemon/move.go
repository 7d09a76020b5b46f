package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// moveRetryInterval is the delay before a failed change of this member's own peer URLs is tried again.
const moveRetryInterval = time.Second

// A peerURLUpdater publishes this member's changed peer URLs, and supplies alternative URLs for dialing the other
// members.
type peerURLUpdater struct {
	host    *host.Host
	log     zerolog.Logger
	machine func() *fsm.Machine // returns nil until the database is open
	nameOf  func(id uint64) string
	// Only run and its callees use these two.
	member *member.Member
	mesh   *raftstore.Mesh

	// configuredPeers are the URLs in --initial-cluster at a restart, by name.
	configuredPeers map[string][]string
	// rediscovered has the URLs at which the watcher has found members.
	rediscovered atomic.Pointer[map[uint64]string]
	plainPeers   atomic.Bool // see mayDialPlain
}

// run completes a change of this member's peer URLs or their scheme. After an error, the member must stop.
func (mv *peerURLUpdater) run(ctx context.Context, m *member.Member, peers *raftstore.Mesh) error {
	mv.member = m
	mv.mesh = peers
	if err := mv.announceMove(ctx); err != nil {
		return err
	}
	mv.finishTLSMigration(ctx)
	return nil
}

// urlReleaseTimeouts is how long a member waits for another one to leave its new URLs, in election timeouts.
const urlReleaseTimeouts = 30

// announceMove publishes this member's peer URLs if they differ from those of its last start, and retries
// until the change is committed. So a change by "conclave member update" stays in effect until the flag
// changes. This member's table does not show whether the cluster has the URLs: it may be out of date, and
// a change that the last process proposed may still be committed.
func (mv *peerURLUpdater) announceMove(ctx context.Context) error {
	oldURLs := mv.host.Recorded().PeerURLs
	if slices.Equal(mv.host.ID.PeerURLs, oldURLs) && !mv.host.Recorded().Moving {
		return nil
	}
	mv.log.Info().Strs("from", oldURLs).Strs("to", mv.host.ID.PeerURLs).
		Msg("this member's peer URLs have changed; updating the cluster membership")

	// Members that exchange their addresses each wait for another one to free its own.
	deadline := time.Now().Add(urlReleaseTimeouts * mv.host.Config.ElectionTimeout)
	mayBeReleased := func() bool { return mv.host.FoundByAddress() || time.Now().Before(deadline) || !mv.urlOwnerConnected() }
	for first := true; ; first = false {
		err := mv.commitMove(ctx)
		if first && errors.Is(err, member.ErrPeerURLExists) {
			mv.log.Warn().Msg(`another member is listed with this member's new peer URLs; waiting for it to move. If it is gone, run "conclave member remove" for it`)
		}
		switch {
		case err == nil:
			mv.log.Info().Strs("peer-urls", mv.host.ID.PeerURLs).Msg("updated this member's peer URLs in the cluster")
			return nil
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, member.ErrPeerURLExists) && mayBeReleased():
			// Another member holds the new URLs, but may still move. Release the old ones, and retry.
			if err = mv.releaseURLs(ctx); err == nil && wait.For(ctx, moveRetryInterval) {
				continue
			}
		case errors.Is(err, member.ErrPeerURLExists):
			_ = mv.relocate(ctx, oldURLs) // fails if another member has taken them; the next start tries again
			return fmt.Errorf("--initial-advertise-peer-urls %s: another member of the cluster already uses one of these URLs (see conclave member list); specify this member's own URLs", strings.Join(mv.host.ID.PeerURLs, ","))
		}

		mv.log.Warn().Err(err).Msg("failed to update this member's peer URLs; retrying")
		if !wait.For(ctx, moveRetryInterval) {
			return nil
		}
	}
}

// urlOwnerConnected reports whether this member is connected to another one that is listed with its peer URLs.
func (mv *peerURLUpdater) urlOwnerConnected() bool {
	return slices.ContainsFunc(mv.member.View().Members.All(), func(m fsm.Member) bool {
		holds := slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(mv.host.ID.PeerURLs, u) })
		return holds && connected(linkTo(mv.mesh.Peers(), m.ID))
	})
}

// relocate changes this member's peer URLs in the cluster.
func (mv *peerURLUpdater) relocate(ctx context.Context, urls []string) error {
	ctx, cancel := context.WithTimeout(ctx, mv.host.Config.RequestTimeout())
	defer cancel()
	return mv.member.Relocate(ctx, urls)
}

func (mv *peerURLUpdater) commitMove(ctx context.Context) error {
	if !mv.host.Recorded().Moving {
		if err := mv.host.Record(func(id *datadir.Identity) { id.Moving = true }); err != nil {
			return err
		}
	}
	if err := mv.relocate(ctx, mv.host.CurrentURLs(mv.host.ID.PeerURLs)); err != nil {
		return err
	}

	return mv.host.Record(func(id *datadir.Identity) {
		id.PeerURLs = mv.host.ID.PeerURLs
		id.LeavesPlaintext = mv.host.ID.LeavesPlaintext
		id.Moving = false
		id.PeerFlag = mv.host.ID.PeerFlag
		if id.OldPeersClosed {
			id.PeerURLs = config.SecureURLs(id.PeerURLs)
		}
		if mv.host.FoundByAddress() {
			id.Name = mv.host.ID.Name
		}
	})
}

// withFallbackURLs adds the URL at which discovery has found a member, and those that --initial-cluster
// gives for its name at a restart. So members find each other even if all their hosts have moved.
func (mv *peerURLUpdater) withFallbackURLs(id uint64, urls []string) []string {
	out := mv.withTLS(urls)
	if found := mv.rediscovered.Load(); found != nil && (*found)[id] != "" && !slices.Contains(out, (*found)[id]) {
		out = slices.Insert(out, 0, (*found)[id])
	}
	for _, u := range mv.configuredPeers[mv.nameOf(id)] {
		if !slices.Contains(out, u) {
			out = append(out, u)
		}
	}
	return mv.host.CurrentURLs(out)
}

// loadConfiguredPeers stores the addresses in --initial-cluster by member name. At a restart they
// are only additional, so an invalid list is ignored.
func (mv *peerURLUpdater) loadConfiguredPeers() {
	if mv.host.UserConfig.InitialCluster == "" {
		return
	}
	peers, err := bootstrap.ParseRunningCluster(mv.host.UserConfig.InitialCluster)
	if err != nil {
		mv.log.Warn().Err(err).Msg("ignoring invalid --initial-cluster")
		return
	}
	mv.configuredPeers = make(map[string][]string)
	for _, p := range peers {
		if p.Name != "" {
			mv.configuredPeers[p.Name] = p.PeerURLs
		}
	}
}

// releaseURLs gives this member a placeholder peer URL, while its new address still belongs to another member. That
// frees the old address, which the other member may be waiting for.
func (mv *peerURLUpdater) releaseURLs(ctx context.Context) error {
	scheme, _, _ := strings.Cut(mv.host.ID.PeerURLs[0], ":")
	urls := []string{scheme + "://" + hex(mv.host.ID.MemberID) + ".invalid:2380"}
	if self, _ := mv.member.View().Members.Get(mv.host.ID.MemberID); slices.Equal(self.PeerURLs, urls) {
		return nil
	}
	return mv.relocate(ctx, urls)
}

// redial makes the mesh dial members at the URLs at which they have answered.
func (mv *peerURLUpdater) redial(links *raftstore.Mesh, peers []start.Peer) {
	found := map[uint64]string{}
	for _, p := range peers {
		found[p.Member] = p.URL
	}
	if len(found) > 0 {
		mv.rediscovered.Store(&found)
		links.Redial()
	}
}
