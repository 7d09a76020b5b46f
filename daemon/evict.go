package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/auth/oidc"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// issuer is the certificate service, with the login rules and a check of the quorum before an eviction.
type issuer struct {
	*pki.Issuer
	*oidc.Service
	checkEviction func(*conclavepb.EvictRequest) error
	hostName      func(member uint64) string
}

// Evict invalidates everything that the host of a member could have issued.
func (i issuer) Evict(ctx context.Context, r *conclavepb.EvictRequest) (*conclavepb.EvictResponse, error) {
	if err := i.checkEviction(r); err != nil {
		return nil, err
	}
	r.Name = cmp.Or(r.GetName(), i.hostName(r.GetMember()))
	return i.Issuer.Evict(ctx, r)
}

// hostName returns the name of a current or removed member, its ID if no name is known, and "" for
// any other ID. An eviction uses it to find what the host issued under an earlier member ID.
func (sec *security) hostName(id uint64) string {
	members := sec.member.View().Members
	current, listed := members.Get(id)
	if !listed && !members.Removed(id) {
		return ""
	}

	initial := sec.host.ID.InitialName(id)
	if initial == hex(id) {
		initial = ""
	}

	former := members.Formers()[id]
	urls := slices.Concat(current.PeerURLs, former.PeerURLs)
	readmitted, _ := members.LastRemoved(func(f fsm.Former) bool { return f.Name != "" && slices.Equal(f.PeerURLs, urls) })
	return cmp.Or(current.Name, former.Name, initial, readmitted.Name, hex(id))
}

// checkNotRejoined refuses to evict a removed member whose host autopilot may have added again. That
// host would get the keys of the new CAs.
func checkNotRejoined(members *fsm.Members, id uint64) error {
	former := members.Formers()[id]
	for _, m := range members.All() {
		sameName := former.Name != "" && m.Name == former.Name
		sharesURL := slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(former.PeerURLs, u) })
		if sameName || sharesURL {
			return fmt.Errorf("%w: the host of member %x may have joined again as member %x; run conclave member evict %[3]x first, and then this command again",
				certificate.ErrRequest, id, m.ID)
		}
	}
	return nil
}

// checkEviction refuses an eviction that would leave the cluster without a quorum. An eviction
// disconnects the member while it is still a voter, so the other voters must be a majority alone.
// If they are exactly half, the member can be removed first, so only the confirmed request fails.
func (sec *security) checkEviction(r *conclavepb.EvictRequest) error {
	view := sec.member.View()
	votes := func(m fsm.Member) bool { return !m.Learner && !m.Pending }
	target, listed := view.Members.Get(r.GetMember())
	certified, _ := view.Ledger.Certified(r.GetMember())
	if sec.host.Config.Autopilot && !certified.GetEvicted() {
		if err := checkNotRejoined(view.Members, r.GetMember()); err != nil {
			return err
		}
	}

	countsForQuorum := listed && votes(target) && !certified.GetEvicted()
	if !countsForQuorum || target.ID == sec.host.ID.MemberID {
		return nil
	}

	peers := sec.mesh.Peers()
	voters, remaining := 0, 0
	var down []string
	for _, m := range view.Members.All() {
		if !votes(m) {
			continue
		}
		voters++
		switch {
		case m.ID == target.ID:
		case m.ID == sec.host.ID.MemberID || connected(linkTo(peers, m.ID)):
			remaining++
		default:
			down = append(down, sec.memberLabel(m.ID))
		}
	}

	switch {
	case 2*remaining < voters:
		return fmt.Errorf("%w: the eviction would lose the quorum; first start these members, or remove those that are lost: %s",
			certificate.ErrRequest, strings.Join(down, ", "))
	case 2*remaining == voters && r.GetConfirmed(): // autopilot may add the host again in between: see checkNotRejoined
		return fmt.Errorf("%w: the other voters cannot commit the removal without this member; run conclave member remove %x, then conclave member evict %[2]x",
			certificate.ErrRequest, target.ID)
	}
	return nil
}
