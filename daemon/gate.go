package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore"
)

// A peerGate decides which peers may open a session, and waits until a majority has recorded this member's first
// start.
type peerGate struct {
	*attempt
	claims *raftstore.Claims
	// founding is set while a member with a restored or converted database waits for the other initial
	// members, which may have none.
	founding atomic.Bool
	// recorded is set once a majority has recorded this member's first start.
	recorded   atomic.Bool
	newerPeers newerPeers
}

// rejectCopy returns an error for a process that the cluster has rejected as a copy.
func (g *peerGate) rejectCopy(h mesh.Hello) error {
	if _, rejected := copies.Find(g.rejections(), h.From, h.Starts); rejected {
		return fmt.Errorf("two processes run under one member id: the cluster has rejected this one as a copy of member %x", h.From)
	}
	return nil
}

// onDuplicate is called with the second process under a member's ID.
func (g *peerGate) onDuplicate(h mesh.Hello) {
	if m := g.running.Load(); m != nil {
		m.SawCopy(h.From, h.Starts)
	}
}

// rejections returns the copies that the cluster rejects.
func (g *peerGate) rejections() []copies.Rejection {
	if m := g.running.Load(); m != nil {
		return m.View().Members.Copies()
	}
	return g.host.ID.Copies
}

// authorizePeer returns an error if a peer may not open a session. The peer must use the data directory with
// which its member ID first started. If both are initial members, they must have the same initial state.
func (g *peerGate) authorizePeer(h mesh.Hello) error {
	if err := g.restorer.checkRestorePeer(h); err != nil {
		return err
	}

	i := slices.IndexFunc(g.host.ID.Members, func(m bootstrap.Member) bool { return m.ID == h.From })
	localState, peerState := datadir.InitialStateOf(g.host.ID.Instance), datadir.InitialStateOf(h.Instance)
	ours, theirs := localState.Hash, peerState.Hash
	bothInitial := i >= 0 && !g.host.ID.Added() && !strings.HasSuffix(h.Instance, datadir.JoinMark)
	if !bothInitial || ours == theirs {
		if err := g.claims.Admit(h); err != nil {
			return err
		}
		if ours == theirs && g.host.ID.Restore.ByAgreement() {
			return nil // a majority of the same restore may have its incarnation ID already
		}
		return g.checkIncarnation(h)
	}

	if localState.FromEtcd || peerState.FromEtcd {
		return g.compareEtcdStates(h)
	}
	if g.firstStateDiffers(h) {
		return g.firstStateError(h)
	}

	restored := theirs != ""
	ours = cmp.Or(ours, "started empty")
	theirs = cmp.Or(theirs, "started empty")
	if g.formed() && restored && !g.isReady() { // this member may be the one that is left over
		return fmt.Errorf("member %s was restored from a backup (%s), and this member, which has no leader, belongs to another cluster (%s); "+
			"find out with \"conclave status\" which of them serves clients, and do not change that one; stop the members of the other, and run \"conclave reset --forget-cluster\" on their hosts",
			hex(h.From), theirs, ours)
	}
	if g.formed() {
		return fmt.Errorf("member %s (%s) was not restored from the same snapshot as this cluster (%s), which is running and has its data; "+
			"do not restore the cluster, but add the member to it again: \"conclave member remove %[1]s\", "+
			"\"conclave member add %[4]s --peer-urls=%[5]s\", then run \"conclave reset\" on its host, and start it with --initial-cluster-state existing",
			hex(h.From), theirs, ours, cmp.Or(g.nameOf(h.From), "NAME"), strings.Join(g.host.ID.Members[i].PeerURLs, ","))
	}
	return fmt.Errorf("member %s (%s) and member %s (%s) were not restored from the same snapshot: "+
		"if the others have already served clients, run \"conclave member remove\" and \"conclave member add\" there, run \"conclave reset\" here, and start this host with --initial-cluster-state existing; "+
		"if none has, run `conclave snapshot restore` for every initial member, with the same file and options",
		hex(g.host.ID.MemberID), ours, hex(h.From), theirs)
}

// formed reports whether the cluster of this member has ever served.
func (g *peerGate) formed() bool {
	m := g.openedMachine.Load()
	return m != nil && m.View().ClusterVersion != ""
}

// rejoinAdvice tells a host with an empty data directory how to get into an existing cluster.
func (g *peerGate) rejoinAdvice() string {
	return fmt.Sprintf("to join that cluster, run \"conclave member readmit %s\" there (or \"conclave member add\" if it does not list this host), "+
		"and start this host with --initial-cluster-state %s and the --initial-cluster that the command prints. "+
		"If that cluster has permanently lost its quorum, first run \"conclave recover\" on a member that has its data", g.host.ID.Name, ClusterStateExisting)
}

// checkIncarnation refuses a peer that shows an incarnation ID while this member is still forming its cluster. A
// member does not show that ID to a founder that it still awaits, so this host has started before, and has lost its data.
//
// After the first start, it refuses members of the cluster that this one was restored from. The mesh cannot
// recognize them until the restored cluster has its own ID, and with their longer logs they would win
// elections.
//
// Hosts that have agreed on a restore do not wait for each other to load their databases. By the time that a slow one
// has, the others may serve, and may have added a standby.
func (g *peerGate) checkIncarnation(h mesh.Hello) error {
	restoredTogether := g.host.ID.Restore.ByAgreement() && g.recorded.Load()
	firstStart := !g.host.ID.Joining && !g.ranBefore && g.openedMachine.Load() == nil
	founding := firstStart && !restoredTogether
	switch {
	case h.Incarnation == "":
		return nil
	case !founding && h.Incarnation == g.host.ID.Predecessor:
		return fmt.Errorf("member %s is left from before the restore of this cluster: stop it, run \"conclave reset\" on its host, and add it again once all restored members have started", g.memberLabel(h.From))
	case !founding:
		return nil
	}

	err := fmt.Errorf("refusing to form a new cluster: member %s belongs to an existing cluster with the same cluster ID (incarnation %.32q)", g.memberLabel(h.From), h.Incarnation)
	if !slices.ContainsFunc(g.host.ID.Members, func(m bootstrap.Member) bool { return m.ID == h.From }) {
		advice := g.rejoinAdvice()
		if g.host.Restored() {
			advice = "if you have restored all voters, that member is left from before the restore, for example a learner: " +
				"stop it, run \"conclave reset\" on its host, and start this host again. If you have restored only this host, run \"conclave reset\" here; " + advice
		}
		g.fail(fmt.Errorf("%w; %s", err, advice)) // raftstore.FirstStart sees only the refusals of planned members
	}
	return err
}

// firstStateDiffers reports whether another initial member has a different --first-state file. It applies only
// if neither member began with a restored or converted database.
func (g *peerGate) firstStateDiffers(h mesh.Hello) bool {
	fresh := func(instance string) bool {
		return datadir.FirstStateDigest(instance) != "" || (datadir.Origin(instance) == "" && !strings.HasSuffix(instance, datadir.JoinMark))
	}
	bothFresh := !g.host.ID.Joining && fresh(g.host.ID.Instance) && fresh(h.Instance)
	return bothFresh && datadir.FirstStateDigest(g.host.ID.Instance) != datadir.FirstStateDigest(h.Instance)
}

func (g *peerGate) firstStateError(h mesh.Hello) error {
	describe := func(id uint64, instance string) string {
		if digest := datadir.FirstStateDigest(instance); digest != "" {
			return fmt.Sprintf("%s with sha256 %s...", g.memberLabel(id), digest)
		}
		return g.memberLabel(id) + " without one"
	}
	return fmt.Errorf("initial members were started with different --first-state files: %s, %s; start all of them with the same file (or all with ETCD_ROOT_PASSWORD), or start a new member with the same setting as the running ones",
		describe(g.host.ID.MemberID, g.host.ID.Instance), describe(h.From, h.Instance))
}

// explainRefusal explains a refusal by a peer that may not know --first-state. It also says
// what to do if the others belong to another cluster.
func (g *peerGate) explainRefusal(err error) error {
	var refused *mesh.RefusedError
	peers := g.mesh.Peers()
	foreign := slices.IndexFunc(peers, func(p mesh.PeerStatus) bool { return errors.Is(p.LastError, certificate.ErrForeign) })

	switch {
	case errors.As(err, &refused) && refused.ByPeer && g.firstStateDiffers(refused.Peer):
		return g.firstStateError(refused.Peer)
	case errors.Is(err, raftstore.ErrNoAgreement) && foreign >= 0: // that error has the only remedy that can help
		return fmt.Errorf("authentication with another member failed: %w", peers[foreign].LastError)
	case errors.Is(err, raftstore.ErrNoAgreement) && !g.host.ID.Joining:
		return fmt.Errorf("%w. If there is no cluster yet, start all founding members with the same list, token and secret. "+
			"If that peer belongs to an existing cluster, use the current cluster secret, if there is one; %s", err, g.rejoinAdvice())
	}
	return err
}
