package probe

import (
	"cmp"
	"context"
	"fmt"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
)

// evidence gathers what a start would know.
func (d *dryRun) evidence(ctx context.Context, probe *peerProbe, known doctor.Peers) (ev start.Evidence, err error) {
	h := d.host
	if ev, differs := h.RestoredForOthers(d.urlsErr); differs {
		h.Survey(ctx, probe.client, &ev, host.SurveyOptions{})
		return ev, nil
	}

	if !h.Fresh {
		ev = h.Inspect()
		ev.Discovery = d.lookUpListed(ctx)
		if ev.MayHeal() {
			ev.Rollback = h.InspectRollback(*ev.Record)
		}
		h.Survey(ctx, probe.client, &ev, host.AsMember(ev))
		return ev, d.urlsErr
	}

	ev = h.Evidence()
	ev.Settings.Name = known.Name
	ev.Settings.PeerURLs = known.PeerURLs
	ev.Discovery = host.DiscoveryFromPlan(h.Config, known.Plan)
	ev.Dir.Peers = nil
	if d.removed.Removed != "" {
		ev.Dir.Content = start.Removed
		ev.Dir.Member = d.removed.MemberID
		ev.Dir.Cluster = d.removed.Cluster()
	}
	if ev.Record, err = h.Membership(known.Name); err != nil {
		return ev, err
	}

	if d.isCandidate() {
		record, err := formation.Load(ev.Dir.FormationPath)
		if err != nil {
			return ev, err
		}
		record.Joining = record.Joining || ev.Settings.Existing
		ev.Ticket = record.Resume("doctor", known.Name, known.PeerURLs).Status(cmp.Or(int(h.Config.ClusterSize), len(known.Members)), nil)
	}

	h.Survey(ctx, probe.client, &ev, host.SurveyOptions{})
	if len(known.PeerURLs) > 0 && ev.NeedsTraces() {
		ev.Traces = h.LocalTraces()
		ev.Traces.Backup, _ = h.FindBackup(ctx) // a start continues too
	}
	return ev, nil
}

// Evidence returns what a start would know, as far as the survey could gather it. It is not a method, because
// package daemon exports Prober.
func Evidence(p *Prober) start.Evidence { return p.survey().evidence }

// Membership implements doctor.Host. It returns what start.Decide says about a start with these settings.
func (p *Prober) Membership(ctx context.Context) (string, error) {
	d := p.dryRun()
	known := d.peers
	if d.peersErr != nil || len(known.PeerURLs) == 0 || p.remote {
		return "", d.peersErr
	}
	if p.TakesOver() {
		return fmt.Sprintf("to take over member %x of etcd cluster %x", known.Self, known.ClusterID), nil
	}

	if err := cmp.Or(p.survey().evidenceErr, p.checkMissedEtcd(ctx)); err != nil {
		return "", err
	}
	if d.host.Fresh {
		if err := checkFirstBackups(ctx, d.host.Config); err != nil {
			return "", err
		}
	}

	ev := p.survey().evidence
	if foreign := p.survey().foreign; foreign != "" && !ev.Discovery.Differs {
		return "", fmt.Errorf("--data-dir %q belongs to cluster %x, but %s: specify this member's own directory; if that is lost, run \"conclave member readmit NAME\" on the cluster and \"conclave reset\" here, and start with --initial-cluster-state existing", d.host.Dir.Path, known.ClusterID, foreign)
	}

	leftOut := d.checkRestoreAwaited(ev)
	switch step := p.decide(); {
	case start.Local(ev).Action == start.Refuse: // Directory reports it
	case step.Action == start.Heal:
		return fmt.Sprintf("rolled back; it sets its data aside, and asks autopilot to add it to cluster %x again", known.ClusterID), nil
	case step.Action == start.Leave && ev.Settings.CanRejoin && !config.ListsOwnMembers(d.host.Config):
		return "", removedFrom(known.ClusterID)
	case step.Action == start.Join && len(step.Cluster) > 0:
		return describeJoin(step.Cluster[0]), nil
	case step.Problem.Cause == start.NoMember, step.Problem.Cause == start.NoPeer: // the check service reports it
	case step.Problem.Cause == start.OtherCluster && len(ev.ReplacedPeers()) > 0:
		return "", health.RestoreIncomplete.From(step.Problem)
	case step.Action == start.Refuse, len(step.Problem.Remedies) > 0:
		return "", nameRestore(ev, step.Problem)
	case len(step.Cluster) > 0 && step.Cluster[0].ListedAs.ID == 0 && config.ListsOwnMembers(d.host.Config):
		return fmt.Sprintf(`not a member of cluster %x; it waits for "conclave member add", unless autopilot has removed it`, step.Cluster[0].ClusterID), nil
	case len(step.Cluster) > 0 && wasRemoved(ev, step.Cluster[0]):
		return "", removedFrom(step.Cluster[0].ClusterID)
	case len(step.Cluster) > 0:
		return fmt.Sprintf("not a member; it asks autopilot to add it to cluster %x", step.Cluster[0].ClusterID), nil
	case len(step.Conflicts) > 0:
		return "", nameRestore(ev, step.Conflicts[0])
	case leftOut != nil:
		return "", leftOut
	case step.Late:
		return fmt.Sprintf("never started; cluster %x has formed without this host, and waits for it", known.ClusterID), checkFounderBackups(ctx, d.host.Config)
	case step.Action == start.Resume && len(ev.ClusterPeers()) > 0, step.Action == start.Resume && p.survey().running != nil:
		return fmt.Sprintf("member %x of cluster %x", known.Self, known.ClusterID), nil
	case d.host.Fresh && !known.Joins:
		return "", checkFounderBackups(ctx, d.host.Config)
	}
	return "", nil
}

// describeJoin describes the member that the cluster of a peer has added for this host.
func describeJoin(peer start.Peer) string {
	join := fmt.Sprintf("to join cluster %x as member %x", peer.ClusterID, peer.ListedAs.ID)
	if peer.ListedAs.Name != "" {
		return join
	}
	return "added, but never started; start it " + join
}

// wasRemoved reports whether the cluster of a peer has had this host as a member, and no longer lists it.
func wasRemoved(ev start.Evidence, peer start.Peer) bool {
	wasMember := ev.Dir.Content == start.Removed || (ev.Record != nil && peer.Is(ev.Record.Cluster))
	return wasMember && peer.ListedAs.ID == 0
}

func removedFrom(cluster uint64) error {
	return health.HostRemoved.New(health.Args{"cluster": fmt.Sprintf("%x", cluster)})
}
