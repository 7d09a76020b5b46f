package raftstore

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// electionSyncs is how many syncs an election takes, one after the other: the candidate and then each voter
	// replace a file, which syncs the file and its directory.
	electionSyncs = 4
	// maxBackoff is how many election timeouts a member adds at most after failed elections.
	maxBackoff = 4
)

// conditions are what a member has observed about its disk, its links and its elections.
type conditions struct {
	sync      time.Duration // of the log's disk
	roundTrip time.Duration // to the leader or, for a member that follows none, to the farthest peer
	failed    int           // recent elections in which this member stood, and that produced no leader
}

// timeouts are the limits that depend on the conditions.
type timeouts struct {
	// silence is how long a leader or a follower may be silent before it is suspected to be gone.
	silence time.Duration
	// election is how long an election may take before the next one starts.
	election time.Duration
}

// timeoutsFor extends the configured election timeout by the time that slow disks and links need. On good
// infrastructure, silence is half of it, because raft's timers wait up to three times as long.
func timeoutsFor(configured time.Duration, c conditions) timeouts {
	// TCP needs about two round trips to notice and replace a lost packet. An election takes two as well.
	network := min(2*c.roundTrip, configured/2)
	disk := electionSyncs * min(c.sync, configured)
	backoff := time.Duration(min(c.failed, maxBackoff)) * configured

	step := configured / 20 // so that noise in the measurements changes nothing
	return timeouts{
		silence:  configured/2 + network.Truncate(step),
		election: configured + (network + disk).Truncate(step) + backoff,
	}
}

// timeouts returns the current limits.
func (t *Transport) timeouts() timeouts {
	if adapted := t.adapted.Load(); adapted != nil {
		return *adapted
	}
	return timeoutsFor(t.mesh.cfg.ElectionTimeout, conditions{})
}

// electionTime returns how long an election or a transfer of leadership may currently take.
func (n *Node) electionTime() time.Duration { return n.raft().transport.timeouts().election }

// adaptTimeoutsLoop keeps the timeouts of raft and its transport up to date.
func (n *Node) adaptTimeoutsLoop() {
	for range wait.Every(n.ctx, n.cfg.ElectionTimeout/2) {
		r := n.raft()
		next := timeoutsFor(n.cfg.ElectionTimeout, conditions{
			sync:      n.logs.SyncTime(),
			roundTrip: n.roundTrip(n.leadership().Leader),
			failed:    r.transport.campaign.failures(),
		})
		r.transport.adapted.Store(&next)

		settings := r.ReloadableConfig()
		settings.ElectionTimeout = next.election
		settings.HeartbeatTimeout = next.silence
		if r.State() == raft.Leader { // for a leader, this setting is ten heartbeat intervals
			settings.HeartbeatTimeout = n.cfg.ElectionTimeout / 2
		}
		if err := r.ReloadConfig(settings); err != nil {
			n.cfg.Log.Error().Err(err).Msg("cannot adapt raft's timeouts")
		}
	}
}

// roundTrip returns the round trip to the leader if that is a peer, and otherwise the longest one.
func (n *Node) roundTrip(leader uint64) time.Duration {
	var longest time.Duration
	for _, p := range n.cfg.Mesh.Peers() {
		if p.ID == leader {
			return p.RTT
		}
		if connected(p) {
			longest = max(longest, p.RTT)
		}
	}
	return longest
}
