package reset

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// checkStart returns why the next start could not restore, or else what that start would learn about the other hosts.
// emptyDir stands for the data directory after the data has moved.
func (p *RestorePlan) checkStart(ctx context.Context, h *host.Host, user access.User, emptyDir string, forService bool) (start.Evidence, error) {
	if c := h.Config; c.JoinTokenFile != "" || (c.BuiltInCA() && c.ClusterSecretFile == "") {
		return start.Evidence{}, errors.New("this host cannot restore, because it has no cluster secret, or has a join token: " +
			"give it the settings and the cluster secret of a founding member, or restore without it, and add it afterwards. " +
			`If the cluster has no secret, use "conclave snapshot restore --keep-cas" and the host keys, ` +
			`or give all hosts a new secret and pass --restore-cas new`)
	}
	if forService {
		if err := access.CheckVisible(h.Config.RestoreFrom); err != nil {
			return start.Evidence{}, err
		}
	}

	emptied := h.UserConfig
	emptied.DataDir = emptyDir
	emptied.WalDir = ""
	prober := probe.New(ctx, emptied, false)

	for _, err := range []error{user.CheckRestore(h.Config), probe.CheckFounder(ctx, prober, user)} {
		if c, ok := errors.AsType[health.Condition](err); ok && c.Severity == health.Warning {
			p.warn("%v", err)
		} else if err != nil {
			return start.Evidence{}, err
		}
	}

	peers, _ := prober.Peers(ctx) // CheckFounder has returned its error
	if peers.JoinOnly != "" {
		return start.Evidence{}, fmt.Errorf("this host cannot restore, because %s: give all hosts a new discovery URL or token", peers.JoinOnly)
	}
	if peers.Missing != "" {
		p.warn("the restore will wait for discovery: %s", peers.Missing)
	}
	return probe.Evidence(prober), nil
}

// checkOthers refuses to restore while the cluster serves. Its members would keep the restore waiting, and lack this one.
func (p *RestorePlan) checkOthers(e start.Evidence, replaced []start.Cluster) error {
	e.Settings.Request = &start.Request{Replaces: replaced}
	running := e.ReplacedPeers()

	var urls []string
	for _, peer := range running {
		urls = append(urls, peer.URL)
	}
	where := strings.Join(urls, ", ")

	if slices.ContainsFunc(running, func(peer start.Peer) bool { return peer.Serving }) {
		return fmt.Errorf("the cluster still serves at %s: stop all members first. "+
			`If only this host has lost its data, run "conclave member readmit" instead, or let autopilot add it again`, where)
	}
	if len(running) > 0 {
		p.warn(`the old cluster still runs at %s, without a quorum; the restore waits until you have stopped it, and run "conclave restore" there`, where)
	}

	for _, peer := range e.Peers {
		if peer.Reach == start.Unresponsive || peer.Reach == start.TLSRejected {
			p.warn("cannot tell whether the old cluster still runs at %s (%s); the restore waits until that host takes part", peer.URL, peer.Failure)
		}
	}
	return nil
}

// checkSource keeps the member's --backup-to, which a restore reads too, from passing for the source that the operator named.
func (p *RestorePlan) checkSource(ctx context.Context, c config.Config, plan restore.Plan) error {
	if restoresOwnBackups(c) {
		return nil
	}

	suffices, err := plan.SourceSuffices(ctx)
	source := plan.Stores[0].Name
	switch {
	case err != nil:
		return fmt.Errorf("%w in %s: correct the source, or omit it to use the member's --backup-to", branch.ErrNoBackups, source)
	case !suffices:
		p.warn("%s lacks some of the backups, so this restore also uses the member's --backup-to, %s. "+
			"To test only the source, use --dry-run on a machine without the member's settings", source, plan.Stores[1].Name)
	}
	return nil
}

// warnOfSurprises warns about a restore that works, but may not be what the operator needs. state is the restored file.
func (p *RestorePlan) warnOfSurprises(h *host.Host, state string, others start.Evidence) {
	c := h.Config
	dataSurvives := (p.Member.Started && h.Dir.CheckState() == nil) || len(others.ListedMembers()) > 0
	if dataSurvives && c.RestoreTo == "" && !c.RestoreCopy && restoresOwnBackups(c) {
		p.warn(`a member still has its data; if the cluster has only lost its quorum, "conclave recover" usually loses less`)
	}

	hosts := len(others.Discovery.Plan.Members)
	if voters := votersIn(state); hosts > 0 && hosts < voters && !c.RestoreCopy {
		p.warn("the backup has %d voters, but the settings list only %s, so the other hosts will not be part of this cluster. "+
			"Unless you intend that, first give this host the configuration that it had", voters, others.Discovery.Plan)
	}
}

func restoresOwnBackups(c config.Config) bool {
	return c.RestoreFrom == config.AbsoluteLocation(c.BackupTo)
}

// votersIn returns 0 for a snapshot of etcd.
func votersIn(state string) (voters int) {
	found, _ := fsm.Peek(state) // the preview has verified the file
	for _, s := range found.Membership.GetServers() {
		if !s.GetLearner() {
			voters++
		}
	}
	return voters
}
