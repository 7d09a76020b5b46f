package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
)

// inspect returns the evidence that is on this host.
func (m stoppedMember) inspect(o Options) start.Evidence {
	e := m.Inspect()
	e.Recovery = &start.Recovery{SkipDiscovery: o.SkipDiscovery, NewCAs: o.newCAs, IgnoreBackups: o.IgnoreNewerBackups}
	// A recovery keeps the member's address, even if the start with --force-new-cluster sets another one.
	e.Settings.PeerURLs = m.ID.PeerURLs
	e.Dir.MovedFrom = nil
	return e
}

// decide gathers the evidence about the other members, and returns start.Decide's refusal, if any.
func (m stoppedMember) decide(ctx context.Context, e *start.Evidence, o Options) error {
	*e = m.inspect(o)
	if err := m.readLogs(e, o.Survivors); err != nil {
		return err
	}

	if !o.SkipDiscovery {
		e.Discovery = m.LookUp(ctx)
	}
	if err := m.queryPeers(ctx, e); err != nil {
		return fmt.Errorf("cannot check whether the other members are running: %w", err)
	}

	step := start.Decide(*e)
	if step.Problem.Cause == start.Superseded { // a supervisor repeats --force-new-cluster until the successor is silent
		return errors.Join(step.Problem, m.Dir.MarkSuperseded(step.Problem.Error()))
	}
	if step.Action != start.Recover {
		return step.Problem
	}
	return nil
}

// readLogs adds this member's log and membership, and the logs in the directories of other survivors.
func (m stoppedMember) readLogs(e *start.Evidence, directories []string) error {
	report, err := m.Dir.Inspect(m.ID)
	if err != nil {
		return err
	}
	if e.Recovery.Log = positionOf(report); report.Membership == nil || e.Recovery.Log == (start.Position{}) {
		return fmt.Errorf("--data-dir %q: the member has not received any data from its cluster yet; run `conclave recover` on another member%s", m.Dir.Path, describeProblems(report))
	}

	e.Dir.Peers = nil
	for _, conf := range []*conclavepb.RaftMembership{report.Membership, report.AgreedMembership} {
		var voters []bootstrap.Member
		for _, s := range conf.GetServers() {
			member := bootstrap.Member{ID: parseID(s.GetId()), Name: s.GetName(), PeerURLs: s.GetPeerUrls()}
			if member.ID != m.ID.MemberID {
				e.Dir.Peers = append(e.Dir.Peers, member)
			}
			if s.GetSuffrage() == "voter" {
				voters = append(voters, member)
			}
		}
		if conf != nil {
			e.Recovery.Voters = append(e.Recovery.Voters, voters)
		}
	}

	for _, path := range directories {
		superseded := datadir.At(path, "").Superseded()
		id, _, _ := datadir.At(path, "").Load() // Inspect reports the error
		switch survivor, err := datadir.Inspect(path, ""); {
		case err != nil:
			return fmt.Errorf("--survivor: %w", err)
		case id.Recovered != nil && slices.Contains(id.Recovered.Clusters, m.ID.ClusterID), slices.Contains(id.Cluster().Ancestors, m.ID.Incarnation):
			return fmt.Errorf("--survivor %q belongs to a cluster that was already recovered or restored from this one; a second recovery would split it. Start that member, and add this host to its cluster", path)
		case survivor.ClusterId != report.ClusterId:
			return fmt.Errorf("--survivor %q belongs to cluster %s, but --data-dir %q to cluster %s. If its cluster was recovered or restored from this one, start that instead; "+
				"omit this survivor only if the clusters are unrelated", path, survivor.ClusterId, m.Dir.Path, report.ClusterId)
		case superseded != "":
			return problem.New(start.Superseded, "--survivor %q: the cluster has already been recovered; %s says where the new cluster was seen", path, superseded).
				With(start.AdviceForgetSuccessor)
		case len(survivor.Troubles) > 0:
			return fmt.Errorf("--survivor %q cannot be used%s; omit this survivor only if its log is lost, because it may have newer writes", path, describeProblems(survivor))
		case survivor.MemberId != report.MemberId:
			addSurvivor(e.Recovery, start.Survivor{Member: parseID(survivor.MemberId), Dir: path, Log: positionOf(survivor)})
		}
	}
	return nil
}

// addSurvivor keeps one entry for each member: the last whose log is known, or else the first.
func addSurvivor(r *start.Recovery, s start.Survivor) {
	switch i := slices.IndexFunc(r.Survivors, func(old start.Survivor) bool { return old.Member == s.Member }); {
	case i < 0:
		r.Survivors = append(r.Survivors, s)
	case s.Failure == "":
		r.Survivors[i] = s
	}
}

// queryPeers asks the known members and the hosts in discovery, and adds those that may be members.
func (m stoppedMember) queryPeers(ctx context.Context, e *start.Evidence) error {
	lacksFlags := config.AllSecure(m.ID.PeerURLs) && !m.Config.PeerTLS.Given()
	if builtIn, err := m.UsesBuiltInCA(); err == nil && !builtIn && lacksFlags {
		if m.OldPeersClosed() {
			return errors.New("they are adopting the built-in CA: set --cluster-secret-file")
		}
		return errors.New("they use TLS: set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, or --peer-auto-tls, as for the member")
	}

	client, err := m.peerClient(e.Recovery.NewCAs)
	if err != nil {
		return err
	}
	defer client.Close()
	client.Timeout = host.ProbeTimeout
	m.Survey(ctx, client, e, host.AsMember(*e))

	for _, p := range e.Peers {
		s := start.Survivor{Member: p.Member, URL: p.URL, Identified: p.Reach == start.Responding, Abstains: p.Abstains, Failure: p.Failure}
		if i := slices.IndexFunc(e.Dir.Peers, func(k bootstrap.Member) bool { return slices.Contains(k.PeerURLs, p.URL) }); i >= 0 && s.Member == 0 {
			s.Member = e.Dir.Peers[i].ID
		}
		// Any process that accepts connections is a survivor, unless it shows that it is something else. So a
		// member that hangs, or does not trust this one's certificate, does not count as lost.
		notMember := s.Member == 0 || (s.Identified && m.isImpostor(s.Member, p))
		if p.Reach < start.Unresponsive || notMember {
			continue
		}
		if s.Identified {
			s.Log, s.Failure = fetchPosition(ctx, client, p.URL)
		}
		addSurvivor(e.Recovery, s)
	}
	return ctx.Err()
}

// isImpostor reports whether a peer is provably not that member of this cluster. An empty host with the
// same flags has the same IDs, but another data directory.
func (m stoppedMember) isImpostor(member uint64, p start.Peer) bool {
	if p.Phase != formation.Member || p.ClusterID != m.ID.ClusterID || !p.Is(m.ID.Cluster()) {
		return true
	}
	claims, err := raftstore.LoadClaims(m.Dir.ClaimsPath())
	return err == nil && p.Directory != "" && claims.Admit(mesh.Hello{From: member, Instance: p.Directory}) != nil
}

// fetchPosition returns the end of a running member's log, or why it is unknown.
func fetchPosition(ctx context.Context, client *host.Client, peerURL string) (position start.Position, failure string) {
	ctx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
	defer cancel()
	report, err := client.Report(ctx, peerURL)
	if err != nil {
		return position, err.Error()
	}
	if position = positionOf(report.Raft); position == (start.Position{}) {
		return position, "it has not received any data yet, or its disk is unresponsive"
	}
	return position, ""
}

// positionOf returns the end of the log in a report. If the log is empty, the state file has
// the position from which it continues.
func positionOf(r *conclavepb.RaftReport) start.Position {
	log := start.Position{Term: r.Log.GetLastTerm(), Index: r.Log.GetLastIndex()}
	state := start.Position{Term: r.StateTerm, Index: r.StateIndex}
	if log.Compare(state) < 0 {
		return state
	}
	return log
}

func describeProblems(r *conclavepb.RaftReport) string {
	if len(r.Troubles) == 0 {
		return ""
	}
	return " (" + strings.Join(r.Troubles, "; ") + ")"
}

// parseID reads a member ID that raftstore has formatted.
func parseID(text string) uint64 {
	id, _ := strconv.ParseUint(text, 16, 64)
	return id
}
