package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// PrepareResume completes the identity of the member in the data directory, which keeps its ID, and returns
// the evidence for its start. It asks other hosts only if the member has moved, was a copy, or was restored for
// other members than its settings list. waiting is told what discovery still lacks.
func (h *Host) PrepareResume(ctx context.Context, waiting func(string)) (start.Evidence, error) {
	err := h.CompleteURLs(ctx, waiting)
	if e, differs := h.RestoredForOthers(err); differs {
		return e, h.surveyOnce(ctx, &e, SurveyOptions{})
	}
	if err == nil {
		err = h.Resume(ctx)
	}
	if err != nil {
		return start.Evidence{}, err
	}

	if err := h.inheritRecord(); err != nil {
		return start.Evidence{}, err
	}
	h.addStart()

	e := h.Evidence()
	e.Record, _ = h.Membership(h.ID.Name) // as in Inspect, but discovery may have changed the name and the URLs
	if start.Local(e).Action == start.Refuse {
		return e, nil // before the start is counted, or an old copy would catch up with the host record by retrying
	}

	if e.Dir.RejectedAs != "" { // the members that it knows may have been replaced
		e.Discovery = h.LookUp(ctx)
	} else if len(e.Dir.MovedFrom) == 0 {
		return e, nil
	}

	h.RecordStart()
	req := Request{Member: e.Dir.Member, Incarnation: e.Dir.Cluster.Incarnation, Starts: e.Dir.Starts}
	return e, h.surveyOnce(ctx, &e, SurveyOptions{Request: func(string) Request { return req }})
}

// RestoredForOthers returns the evidence for a start, without the peers' answers, if CompleteURLs has failed because
// discovery lists other members than the directory was restored for.
func (h *Host) RestoredForOthers(err error) (e start.Evidence, differs bool) {
	mismatch, differs := errors.AsType[*memberMismatchError](err)
	if !differs {
		return e, false
	}

	e = h.Evidence()
	e.Settings.Name = cmp.Or(h.UserConfig.Name, h.ID.Name)
	e.Settings.PeerURLs = mismatch.plan.PeerURLs
	e.Dir.Peers = nil
	e.Discovery = DiscoveryFromPlan(h.Config, mismatch.plan)
	e.Discovery.Differs = true
	return e, true
}

func (h *Host) surveyOnce(ctx context.Context, e *start.Evidence, o SurveyOptions) error {
	client, err := h.Client(h.ID.Plan())
	if err != nil {
		return err
	}
	defer client.Close()
	h.Survey(ctx, client, e, o)
	return ctx.Err()
}

// inheritRecord makes a restored cluster the successor of the one that its host has belonged to.
func (h *Host) inheritRecord() error {
	if !h.Restored() || len(h.ID.Ancestors) > 0 {
		return nil
	}
	record, _ := h.Membership(h.ID.Name) // the member replaces a damaged host record
	if record == nil {
		return nil
	}
	h.ID.Ancestors = record.Lineage()
	return h.Record(func(id *datadir.Identity) { id.Ancestors = h.ID.Ancestors })
}

// CompleteURLs gets the URLs of a restored, renamed or moved member from discovery. It precedes Resume, and
// writes nothing.
func (h *Host) CompleteURLs(ctx context.Context, waiting func(string)) error {
	if h.ID.Started || h.Config.DiscoverySRV != "" {
		h.inferPeerFlag(ctx)
	}

	source := config.PeerSourceOf(h.Config)
	onlySourceKnows := len(h.UserConfig.AdvertiseClientURLs) == 0 && source.DescribesHost && source.ListsMembers
	switch {
	case h.Restored() && len(h.ID.ClientURLs) > 0: // a takeover keeps the members and URLs of the etcd
		return nil
	case h.Restored(), h.ID.Started && len(h.ID.ClientURLs) == 0 && onlySourceKnows:
		return h.describeRestored(ctx, waiting)
	}

	h.Log.Info().Str("data-dir", h.Dir.Path).Func(logging.Member("member-id", h.ID.MemberID)).Msg("continuing from the data directory; discovery is skipped")
	h.followName(ctx)
	h.followMove()
	return h.followAddress(ctx, waiting)
}

// describeRestored gets from discovery the settings that a restored directory lacks, such as the client URLs
// in SRV records.
func (h *Host) describeRestored(ctx context.Context, waiting func(string)) error {
	chosen := config.PeerSourceOf(h.UserConfig)
	if !chosen.ListsMembers {
		return h.checkRegistryUse()
	}
	source, err := h.Source(false)
	if err != nil {
		return err
	}

	self := bootstrap.Self{Name: cmp.Or(h.UserConfig.Name, h.ID.Name), PeerURLs: h.UserConfig.AdvertisePeerURLs.Strings(), ClientURLs: h.UserConfig.AdvertiseClientURLs.Strings()}
	byAddress := false
	if chosen.DescribesHost && len(self.PeerURLs) == 0 {
		// A restore without URLs only knows localhost. Then the source identifies this host by
		// its addresses, as at any first start.
		byAddress = config.OnlyLocal(h.ID.PeerURLs)
		switch {
		case byAddress && self.Name == config.DefaultName:
			self.Name = h.UserConfig.Name
		case !byAddress && h.UserConfig.InitialCluster == "": // a static list knows it by its name
			self.PeerURLs = h.ID.PeerURLs
		}
	}

	if !h.ID.Started {
		source = restoredPeers{source, h}
	}
	plan, err := bootstrap.Resolve(ctx, source, self, bootstrap.Options{Token: h.ID.Token, Timeout: h.Config.DiscoveryTimeout, Waiting: waiting, Log: h.Log})
	if err != nil {
		return err
	}

	h.ID.ClientURLs = plan.ClientURLs
	if byAddress {
		h.UserConfig.Name = plan.Name
		h.UserConfig.AdvertisePeerURLs, err = config.ParseURLs(strings.Join(plan.PeerURLs, ","))
	}
	return err
}

// checkRegistryUse refuses a directory that was restored for a single member, if the settings use
// a registry for several members. A registry cannot list them without registering this one.
func (h *Host) checkRegistryUse() error {
	source := config.PeerSourceOf(h.UserConfig)
	if source.Flag == "" || !h.IsSingleMember() {
		return nil
	}
	return bootstrap.Refusef("--data-dir %q was restored for a single-member cluster (%s), but --%s discovers several members. "+
		"If other members still have their data, run \"conclave member readmit %s\" on the cluster, run \"conclave reset\" here, and start this host with the flags that readmit prints. "+
		"If all members have lost their data, run \"conclave snapshot restore\" for each of them, with the same file and an --initial-cluster that lists them all. "+
		"For a single-member cluster, remove --%s", h.Dir.Path, h.ID.Plan().String(), source.Flag, cmp.Or(h.UserConfig.Name, h.ID.Name), source.Flag)
}

// memberMismatchError is the error of restoredPeers if the source lists other members than the data directory.
type memberMismatchError struct{ plan bootstrap.Plan }

func (o *memberMismatchError) Error() string { return "discovery lists " + o.plan.String() }
func (o *memberMismatchError) Unwrap() error { return bootstrap.ErrRefused }

// restoredPeers is a source of peers that must match those in the data directory.
type restoredPeers struct {
	bootstrap.Source
	h *Host
}

// Lookup implements bootstrap.Source. If both the directory and the source have only one
// member, its address may differ from that at the restore: no other member can be missing.
func (s restoredPeers) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	answer, err := s.Source.Lookup(ctx, self)
	onlySelf := len(answer.Peers) == 1 && answer.Self == 0
	if err != nil || (s.h.IsSingleMember() && onlySelf) {
		return answer, err
	}

	if same, err := bootstrap.SameMembers(ctx, s.h.Resolver.LookupHost, answer.Peers, s.h.ID.Members); same || err != nil {
		return answer, err
	}
	if err := s.checkComplete(ctx, answer.Peers); err != nil {
		return answer, err
	}

	mismatch := new(memberMismatchError)
	for i, p := range answer.Peers {
		mismatch.plan.Members = append(mismatch.plan.Members, bootstrap.Member{Name: p.Name, PeerURLs: p.PeerURLs})
		selfByName := answer.Self == bootstrap.Unknown && p.Name == cmp.Or(self.Name, s.h.ID.Name)
		if i == answer.Self || selfByName {
			mismatch.plan.PeerURLs = p.PeerURLs
		}
	}
	return answer, mismatch
}

// checkComplete returns an error that is retried if discovery lists some of the restored members, and no other
// host. Kubernetes, for example, publishes each pod when it starts. A static list cannot change.
func (s restoredPeers) checkComplete(ctx context.Context, peers []bootstrap.Peer) error {
	restored := bootstrap.Running{Members: s.h.ID.Members}
	if s.h.UserConfig.InitialCluster != "" || len(peers) >= len(restored.Members) {
		return nil
	}
	for _, p := range peers {
		if id, err := restored.Find(ctx, s.h.Resolver.LookupHost, p.PeerURLs); id == 0 {
			return err
		}
	}
	return fmt.Errorf("discovery lists only %d of the %d members that the data directory was restored for (%s); "+
		"add the others to discovery, or restore again without them", len(peers), len(restored.Members), s.h.ID.Plan())
}

// FoundByAddress reports whether the member's URLs come from a list of addresses, so that they follow the host.
func (h *Host) FoundByAddress() bool {
	return config.PeerSourceOf(h.Config).ListsAddresses && len(h.UserConfig.AdvertisePeerURLs) == 0 && len(h.ID.PeerURLs) == 1
}

// LostAddress reports whether the member is FoundByAddress, and this host no longer has that address.
func (h *Host) LostAddress() bool {
	if !h.FoundByAddress() {
		return false
	}
	addr, err := netip.ParseAddr(doctor.HostOf(h.ID.PeerURLs[0])) // a name follows its host
	return err == nil && !addr.IsLoopback() && !IsLocal(h.ID.PeerURLs[0])
}

// IsLocal reports whether a URL has an address of this host, other than loopback.
func IsLocal(peerURL string) bool {
	addr, err := netip.ParseAddr(doctor.HostOf(peerURL))
	return err == nil && !addr.IsLoopback() && slices.Contains(config.LocalNetwork().Addrs, addr)
}

// followAddress finds the new address of a restarted member, if its host no longer has the old one.
// The client URLs follow the address. So does a default name, which the next host at the old address gets.
func (h *Host) followAddress(ctx context.Context, waiting func(string)) error {
	if !h.FoundByAddress() {
		return nil
	}
	old, err := url.Parse(h.ID.PeerURLs[0])
	if err != nil || net.ParseIP(old.Hostname()) == nil {
		return err
	}

	if h.ID.Started && h.LostAddress() {
		h.Log.Info().Str("address", old.Hostname()).Msg("this host no longer has the member's address; looking for its new one in discovery")
		source, err := h.Source(true)
		if err != nil {
			return err
		}
		plan, err := h.Resolve(ctx, source, bootstrap.Self{}, true, waiting)
		if err != nil {
			return err
		}

		if h.ID.Name == peerlist.DefaultName(old.Hostname(), old.Port()) {
			h.ID.Name = plan.Name
		}
		h.ID.PeerURLs = plan.PeerURLs
	}

	h.ID.ClientURLs = config.ClientURLsAt(h.Config, doctor.HostOf(h.ID.PeerURLs[0]))
	return nil
}
