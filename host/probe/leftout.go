package probe

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// This file explains a member that was left out of a restore. A start decides nothing differently for that reason.

// checkRestoreAwaited returns a problem if other members have given up their data, and wait to form a cluster. They do
// not publish why, so lost disks look the same.
func (d *dryRun) checkRestoreAwaited(ev start.Evidence) error {
	if !d.peers.Formed {
		return nil
	}

	var emptied []string
	for _, m := range d.currentPeers(ev) {
		waits := func(p start.Peer) bool { return p.Phase == formation.Blank && hasURL(m, p.URL) }
		if i := slices.IndexFunc(ev.Peers, waits); i >= 0 {
			emptied = append(emptied, ev.Peers[i].URL)
		}
	}
	if len(emptied) == 0 {
		return nil
	}

	restoreHere := problem.Do("to complete that restore, stop this member, and with the source and the flags that you used there").RunOnHost("conclave", "restore")
	return health.RestoreIncomplete.From(problem.New(health.RestoreIncomplete.Code, "this host may have been left out of a restore: it still has its data, but the hosts at %s wait without theirs, "+
		`as after "conclave restore"`, strings.Join(emptied, ", ")).With(
		ev.Settings.MemberFlags.AddTo(restoreHere),
		problem.Do("to keep the old cluster instead, stop those hosts, and on each").RunOnHost("conclave", "restore", "--cancel"),
		problem.Do("if nobody has requested a restore, check that their volumes are mounted; if disks are lost, see docs/recovery.md"),
	))
}

// nameRestore rewrites a problem about another cluster, if that one was restored from this member's.
func nameRestore(ev start.Evidence, p start.Problem) start.Problem {
	i := slices.IndexFunc(ev.Peers, func(peer start.Peer) bool {
		return slices.Contains(peer.Ancestors, ev.Dir.Cluster.Incarnation) && len(peer.Recovered.From) == 0
	})
	canMove := slices.ContainsFunc(p.Remedies, func(r start.Remedy) bool { return r.Fix == start.SetAside })
	if i < 0 || p.Cause != start.OtherCluster || !canMove || ev.Dir.Content != start.Member {
		return p
	}

	p.Reason = fmt.Sprintf("this host was left out of a restore: --data-dir %q still has the old data, and the restored cluster runs at %s", ev.Dir.Path, ev.Peers[i].URL)
	// That remedy is for peers that have started without their volumes.
	p.Remedies = slices.DeleteFunc(slices.Clone(p.Remedies), func(r start.Remedy) bool { return r.Fix == start.FixSettings })
	return p
}
