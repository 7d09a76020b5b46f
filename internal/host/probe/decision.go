package probe

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/autopilot/formation"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/start"
)

// commandTimeout takes the place of lookupTimeout for --discovery-exec. Cloud CLIs are slow, and the
// requests to the peers must still fit into doctor.Limit.
const commandTimeout = 3 * time.Second

func (e *Result) lookupTimeout() time.Duration {
	if e.host.Config.DiscoveryExec != "" {
		return commandTimeout
	}
	return lookupTimeout
}

// isCandidate reports whether a start would ask the listed hosts before it forms or joins a cluster.
func (e *Result) isCandidate() bool {
	return e.host.Fresh && !e.remote && config.UsesConsent(e.host.Config)
}

// asCandidate completes the peers of a candidate with --cluster-size and its record of formation.
func (e *Result) asCandidate(known doctor.Peers) (doctor.Peers, error) {
	record, err := formation.Load(e.host.Dir.FormationPath())
	known.Joins = known.Joins || record.OnlyJoins()
	if size := int(e.host.Config.ClusterSize); !known.Joins && known.Missing == "" && len(known.Members) < size {
		known.Missing = fmt.Sprintf("discovery lists %d of the %d hosts that a new cluster needs: %s", len(known.Members), size, known.Plan)
	}
	return known, err
}

// lookUpListed asks discovery for the hosts that it lists now, if this host has a member.
func (e *Result) lookUpListed() start.Discovery {
	ctx, cancel := context.WithTimeout(e.ctx, e.lookupTimeout())
	defer cancel()
	if e.host.Fresh || !config.UsesConsent(e.host.Config) {
		return start.Discovery{}
	}
	return e.host.LookUp(ctx)
}

// evidence gathers what a start would know.
func (e *Result) evidence(ctx context.Context, probe *peerProbe, known doctor.Peers) (ev start.Evidence, err error) {
	h := e.host
	if ev, differs := h.RestoredForOthers(e.urlsErr); differs {
		h.Survey(ctx, probe.client, &ev, host.SurveyOptions{})
		return ev, nil
	}

	if !h.Fresh {
		ev = h.Inspect()
		ev.Discovery = e.listed()
		if ev.MayHeal() {
			ev.Rollback = h.InspectRollback(*ev.Record)
		}
		h.Survey(ctx, probe.client, &ev, host.AsMember(ev))
		return ev, e.urlsErr
	}

	ev = h.Evidence()
	ev.Settings.Name = known.Name
	ev.Settings.PeerURLs = known.PeerURLs
	ev.Discovery = host.DiscoveryFromPlan(h.Config, known.Plan)
	ev.Dir.Peers = nil
	if e.removed.Removed != "" {
		ev.Dir.Content = start.Removed
		ev.Dir.Member = e.removed.MemberID
		ev.Dir.Cluster = e.removed.Cluster()
	}
	if ev.Record, err = h.Membership(known.Name); err != nil {
		return ev, err
	}

	if e.isCandidate() {
		record, err := formation.Load(ev.Dir.FormationPath)
		if err != nil {
			return ev, err
		}
		record.Joining = record.Joining || ev.Settings.Existing
		ev.Ticket = record.Resume("doctor", known.Name, known.PeerURLs).Status(cmp.Or(int(h.Config.ClusterSize), len(known.Members)), nil)
	}

	h.Survey(ctx, probe.client, &ev, host.SurveyOptions{})
	return ev, nil
}

// Evidence returns what a start would know, as far as the survey could gather it. It is not a method, because
// package daemon exports Result.
func Evidence(e *Result) start.Evidence { return e.survey().evidence }

// Membership implements doctor.Host. It returns what start.Decide says about a start with these settings.
func (e *Result) Membership(ctx context.Context) (string, error) {
	known, err := e.peers()
	if err != nil || len(known.PeerURLs) == 0 || e.remote {
		return "", err
	}
	if e.TakesOver() {
		return fmt.Sprintf("to take over member %x of etcd cluster %x", known.Self, known.ClusterID), nil
	}

	if err := cmp.Or(e.survey().evidenceErr, e.checkMissedEtcd(ctx, known)); err != nil {
		return "", err
	}
	if e.host.Fresh {
		if err := checkFirstBackups(ctx, e.host.Config); err != nil {
			return "", err
		}
	}

	ev := e.survey().evidence
	if foreign := e.survey().foreign; foreign != "" && !ev.Discovery.Differs {
		return "", fmt.Errorf("--data-dir %q belongs to cluster %x, but %s: specify this member's own directory; if that is lost, run \"conclave member readmit NAME\" on the cluster and \"conclave reset\" here, and start with --initial-cluster-state existing", e.host.Dir.Path, known.ClusterID, foreign)
	}

	switch step := e.decide(); {
	case start.Local(ev).Action == start.Refuse: // Directory reports it
	case step.Action == start.Heal:
		return fmt.Sprintf("rolled back; it sets its data aside, and asks autopilot to add it to cluster %x again", known.ClusterID), nil
	case step.Action == start.Leave && ev.Settings.CanRejoin:
		return fmt.Sprintf("removed; it asks autopilot to add it to cluster %x again", known.ClusterID), nil
	case step.Action == start.Join && len(step.Cluster) > 0:
		return fmt.Sprintf("to join cluster %x as member %x", step.Cluster[0].ClusterID, step.Cluster[0].ListedAs.ID), nil
	case step.Problem.Cause == start.NoMember, step.Problem.Cause == start.NoPeer: // the check service reports it
	case step.Action == start.Refuse, len(step.Problem.Remedies) > 0:
		return "", step.Problem
	case len(step.Cluster) > 0:
		return fmt.Sprintf("not a member; it asks autopilot to add it to cluster %x", step.Cluster[0].ClusterID), nil
	case len(step.Conflicts) > 0:
		return "", step.Conflicts[0]
	case step.Action == start.Resume && len(ev.ClusterPeers()) > 0, step.Action == start.Resume && e.survey().running != nil:
		return fmt.Sprintf("member %x of cluster %x", known.Self, known.ClusterID), nil
	case e.host.Fresh && !known.Joins:
		return "", checkFounderBackups(ctx, e.host.Config)
	}
	return "", nil
}
