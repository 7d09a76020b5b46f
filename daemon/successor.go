package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/datadir"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

const (
	// successorPollInterval is the time between requests to peers that refuse this member: whether
	// they were recovered.
	successorPollInterval = 5 * time.Second
	// quorumTimeouts is how many election timeouts a cluster may be without a leader, and still
	// count as one with a quorum.
	quorumTimeouts = 10
)

// errSuperseded: this member's cluster lost its quorum and was recovered without it.
var errSuperseded = errors.New("this member's cluster was recovered without it")

// successorHeader names the clusters that this one was recovered from. Refusals have it too: a former
// member must learn that it has to exit even if it was evicted, or its CA was retired.
func successorHeader(id datadir.Identity) http.Header {
	if id.Recovered == nil || len(id.Recovered.Clusters) == 0 {
		return nil
	}
	var ids []string
	for _, c := range id.Recovered.Clusters {
		ids = append(ids, hex(c))
	}
	return http.Header{host.RecoveredFromHeader: {strings.Join(ids, ",")}, host.RecoveredAtHeader: {id.Recovered.At}}
}

// watchSuccessor stops this process if its cluster was recovered without this member. Otherwise
// clients would find two clusters.
func (d *Daemon) watchSuccessor() {
	for d.ctx.Err() == nil {
		changed := d.mesh.Changed()
		var again <-chan time.Time
		for _, p := range d.mesh.Peers() {
			if p.Inbound || p.Outbound || !acceptedConnection(p.LastError) {
				continue
			}
			if err := d.checkSuccessor(p); err != nil && d.ctx.Err() == nil {
				d.fail(err)
				return
			}
			again = time.After(successorPollInterval)
		}
		if again != nil {
			changed = nil // the same peer tries again and again
		}
		select {
		case <-changed:
		case <-again:
		case <-d.ctx.Done():
		}
	}
}

// checkNoSuccessor returns an error if the old cluster was recovered without this host. Otherwise
// hosts that lost their data could form the old cluster again.
func (d *Daemon) checkNoSuccessor() error {
	for _, p := range d.mesh.Peers() {
		if errors.Is(p.LastError, mesh.ErrOtherCluster) {
			if err := d.checkSuccessor(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// acceptedConnection reports whether a peer accepted the connection, and then refused to continue.
func acceptedConnection(err error) bool {
	var op *net.OpError
	return err != nil && (!errors.As(err, &op) || op.Op != "dial")
}

// quorumSince reports whether this member has served clients since before a given time, and
// still has a leader. Then its cluster had not lost its quorum at that time.
func (d *Daemon) quorumSince(at string) bool {
	then, err := time.Parse(time.RFC3339, at)
	return err == nil && d.isReady() && d.readyAt.Before(then) && d.awaitLeader()
}

// awaitLeader reports whether this member has a leader, or gets one within quorumTimeouts. An
// election that is under way must not end the members of a living cluster.
func (d *Daemon) awaitLeader() bool {
	limit := quorumTimeouts * d.host.Config.ElectionTimeout
	ctx, cancel := context.WithTimeout(d.ctx, limit)
	defer cancel()
	for first := true; ; first = false {
		changed := d.member.LeaderChanged()
		if d.member.Leader() != 0 {
			return true
		}
		if first {
			d.log.Warn().Stringer("at-most", limit).Msg("a peer was recovered as a new cluster; this member stops unless a leader is elected")
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// checkSuccessor returns why this member must stop, if the peer was recovered. If this cluster
// had not lost its quorum, the recovery was a mistake, and the other cluster must go.
func (d *Daemon) checkSuccessor(p mesh.PeerStatus) error {
	client, err := d.host.PeerClient(bootstrap.Plan{Self: d.host.ID.MemberID, PeerURLs: d.host.ID.PeerURLs})
	if err != nil {
		return nil //nolint:nilerr // it is asked again
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(d.ctx, host.RequestTimeout)
	defer cancel()
	for _, u := range p.URLs {
		reply, err := host.Get(ctx, client, u, "/members")
		if err != nil {
			continue
		}
		if !slices.Contains(strings.Split(reply.Header.Get(host.RecoveredFromHeader), ","), hex(d.host.ID.ClusterID)) {
			continue
		}
		if d.quorumSince(reply.Header.Get(host.RecoveredAtHeader)) {
			d.log.Error().Str("peer", d.memberLabel(p.ID)).Str("url", u).Str("its-cluster", reply.Header.Get(host.ClusterIDHeader)).
				Msg("a peer was recovered as a new cluster although this cluster had not lost its quorum, so clients can reach two clusters; stop that member, remove it here, add it again, and start it with a new, empty data directory and --initial-cluster-state existing")
			return nil
		}
		if reply.Code == http.StatusForbidden {
			return fmt.Errorf("--data-dir %q: %w: cluster %s lost its quorum and continues at %s, which no longer trusts this host's certificate. "+
				"Keep this directory, which may have writes that the new cluster lacks. Unless this host was compromised, you can add it as a new member, "+
				"with an empty data directory, a new host key, --initial-cluster-state existing, and the current cluster secret or a join token",
				d.host.Dir.Path, errSuperseded, hex(d.host.ID.ClusterID), u)
		}
		return fmt.Errorf("--data-dir %q: %w: cluster %s lost its quorum and continues as cluster %s at %s. To use this host again, run \"conclave member add %s --peer-urls=%s\" there, "+
			"and start it with a new, empty data directory, --initial-cluster-state existing and the --initial-cluster that the command prints (with --autopilot, only the directory and the state are needed); keep this directory, which may have writes that the new cluster lacks",
			d.host.Dir.Path, errSuperseded, hex(d.host.ID.ClusterID), reply.Header.Get(host.ClusterIDHeader), u, d.host.ID.Name, strings.Join(d.host.ID.PeerURLs, ","))
	}
	return nil
}
