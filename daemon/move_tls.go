package daemon

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Members migrate their peer traffic from http to https one at a time: each is restarted with certificates and
// its https URL. From then on it accepts only TLS on its own port, but still dials the members that have not
// migrated without TLS. Those cannot dial it, so they use the connections that it opens. Once all URLs in the
// member table are https, the migration is final: no member dials in plaintext again, even if a member is
// given an http URL.

// beginTLSMigration records that this member has changed from http to https since its last start.
func (mv *peerURLUpdater) beginTLSMigration() {
	_, listensWithTLS := config.FirstSecure(mv.host.Config.ListenPeerURLs)
	if !config.AllSecure(mv.host.Recorded().PeerURLs) && (listensWithTLS || config.AllSecure(mv.host.ID.PeerURLs)) {
		mv.host.ID.LeavesPlaintext = true
		mv.log.Info().Msg("migrating peer traffic from http to https; members that have not migrated yet are dialed without TLS")
	}
	mv.plainPeers.Store(mv.host.ID.LeavesPlaintext)
}

// mayDialPlain reports whether this member may dial another one without TLS: if it has no TLS
// itself, or during the change if the other one has not changed yet.
func (mv *peerURLUpdater) mayDialPlain(id uint64) bool {
	table := mv.machine()
	if table == nil { // it is not known yet which members have changed
		return !config.AllSecure(mv.host.ID.PeerURLs) && !mv.plainPeers.Load()
	}
	members := table.View().Members
	self, ok := members.Get(mv.host.ID.MemberID)
	publishedTLS := ok && config.AllSecure(self.PeerURLs)
	if !config.AllSecure(mv.host.ID.PeerURLs) && !publishedTLS {
		return true
	}
	m, ok := members.Get(id)
	return mv.plainPeers.Load() && ok && !config.AllSecure(m.PeerURLs)
}

// withTLS adds the https forms of a peer's http URLs during the change: the peer may have
// changed without being able to announce it.
func (mv *peerURLUpdater) withTLS(urls []string) []string {
	out := slices.Clone(urls)
	if mv.plainPeers.Load() {
		for _, u := range urls {
			if rest, ok := strings.CutPrefix(u, "http://"); ok {
				out = append(out, "https://"+rest)
			}
		}
	}
	return out
}

// finishTLSMigration ends the change once every member has https URLs.
func (mv *peerURLUpdater) finishTLSMigration(ctx context.Context) {
	if self, ok := mv.member.View().Members.Get(mv.host.ID.MemberID); ok && mv.plainPeers.Load() && !config.AllSecure(self.PeerURLs) {
		mv.log.Warn().Strs("peer-urls", self.PeerURLs).
			Msg("this member accepts only TLS from its peers, but advertises a plaintext peer URL: restart it with the https URL in --initial-advertise-peer-urls")
	}

	for mv.plainPeers.Load() && ctx.Err() == nil {
		changed := mv.member.Changed()
		if slices.ContainsFunc(mv.member.View().Members.All(), func(m fsm.Member) bool { return !config.AllSecure(m.PeerURLs) }) {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}

		mv.plainPeers.Store(false)
		mv.log.Info().Msg("all members use https for peer traffic; plaintext is now disabled")
		mv.host.TryRecord(func(id *datadir.Identity) { id.LeavesPlaintext = false },
			"failed to record the completed migration to https in the data directory; the next start will check again")
	}
}

// publishTLS changes this member's URLs in the member table to https, after an adoption of the built-in CA. Its port
// and its peers use TLS already. It keeps the addresses, which "conclave member update" may have set.
func (mv *peerURLUpdater) publishTLS(ctx context.Context) {
	retry := wait.Backoff{Min: moveRetryInterval / 10, Max: moveRetryInterval}
	for ctx.Err() == nil {
		self, _ := mv.member.View().Members.Get(mv.host.ID.MemberID)
		if config.AllSecure(self.PeerURLs) {
			return
		}

		urls := config.SecureURLs(self.PeerURLs)
		err := mv.relocate(ctx, urls)
		if err == nil {
			mv.log.Info().Strs("peer-urls", urls).Msg("updated this member's peer URLs in the cluster")
			return
		}

		pause := retry.Next()
		if pause >= moveRetryInterval { // early failures are normal, because all members do this at the same time
			mv.log.Warn().Err(err).Msg("failed to update this member's peer URLs; retrying")
		}
		wait.For(ctx, pause)
	}
}
