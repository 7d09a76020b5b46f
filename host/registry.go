package host

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// With autopilot, hosts keep their discovery URL or token for life, so it must form only one cluster. No cluster exists
// before a token is full. A host that sees it earlier stores a ticket in its data directory, and only a host with a
// ticket is a founder. A wiped host has none, and only joins.

// registryTimeout bounds the lookup of a host that can also find its cluster through its host record.
const registryTimeout = 5 * time.Second

// errNotFounder ends a lookup before it registers.
var errNotFounder = errors.New("this host is not a founder")

// Guard returns a source that applies --cluster-size and --autopilot to a discovery URL or token. It calls
// saveTicket before this host registers as a founder. Its lookups need the result of Registering.
func (h *Host) Guard(source bootstrap.Source, saveTicket func(bootstrap.Self) error) bootstrap.Source {
	if config.PeerSourceOf(h.Config).ListsMembers {
		return source
	}
	return guardedRegistry{source: source, host: h, saveTicket: saveTicket}
}

// SaveTicket records in the data directory that this host is a founder.
func (h *Host) SaveTicket(self bootstrap.Self) error {
	ticket := formation.Ticket{Instance: datadir.NewInstance(), Name: self.Name, PeerURLs: self.PeerURLs}
	return formation.Record{Ticket: ticket}.Save(h.Dir.FormationPath())
}

type guardedRegistry struct {
	source     bootstrap.Source
	host       *Host
	saveTicket func(bootstrap.Self) error
}

// Wait implements bootstrap.Waiter.
func (g guardedRegistry) Wait(ctx context.Context) bool {
	waiter, ok := g.source.(bootstrap.Waiter)
	return ok && waiter.Wait(ctx)
}

// Lookup implements bootstrap.Source.
func (g guardedRegistry) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	self.Choose = checkingSize(self.Choose, int(g.host.Config.ClusterSize))
	if !config.ListsOwnMembers(g.host.Config) {
		return g.source.Lookup(ctx, self)
	}

	ticket, err := formation.Load(g.host.Dir.FormationPath())
	if err != nil {
		return bootstrap.Answer{}, bootstrap.Refusef("%w", err)
	}
	hasTicket := ticket.Instance != "" && !ticket.Used && !ticket.Joining
	record, err := g.host.Membership(self.Name)
	if err != nil {
		return bootstrap.Answer{}, bootstrap.Refusef("%w", err)
	}

	if record == nil || hasTicket {
		answer, _, err := g.register(ctx, self, hasTicket)
		return answer, err
	}

	lookupCtx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	answer, responded, err := g.register(lookupCtx, self, false)
	if err == nil || responded {
		return answer, err
	}
	return g.host.recordedPeers(record, err), nil
}

// register asks the registry, and registers this host if it is a founder. responded says whether the token was read.
func (g guardedRegistry) register(ctx context.Context, self bootstrap.Self, hasTicket bool) (answer bootstrap.Answer, responded bool, err error) {
	var joinAnswer bootstrap.Answer
	choose := self.Choose
	self.Choose = func(r bootstrap.Registry) (bootstrap.Self, error) {
		responded = true
		chosen, err := choose(r)
		if err != nil {
			return chosen, err
		}

		if reason := g.joinOnlyReason(r, chosen, hasTicket); reason != "" {
			joinAnswer = joinOnly(chosen, r.Members, reason)
			return chosen, errNotFounder
		}
		if hasTicket || r.Full() {
			return chosen, nil
		}
		return chosen, g.saveTicket(chosen)
	}

	answer, err = g.source.Lookup(ctx, self)
	if errors.Is(err, errNotFounder) {
		return joinAnswer, true, nil
	}
	return answer, responded, err
}

// joinOnlyReason returns why a host is not a founder, or "" if it is one.
func (g guardedRegistry) joinOnlyReason(r bootstrap.Registry, self bootstrap.Self, hasTicket bool) string {
	registered := slices.ContainsFunc(r.Members, func(p bootstrap.Peer) bool { return sharesURL(p, self) })
	restores := g.host.Config.RestoreFrom != "" // a restore needs all founders, and has its own rules
	switch {
	case g.host.Config.InitialClusterState == config.ClusterStateExisting:
		return "--initial-cluster-state is existing"
	case !r.Full():
		return ""
	case !registered:
		return "the discovery token is full"
	case !hasTicket && !restores:
		return "the discovery token was used with another data directory, and forms only one cluster"
	}
	return ""
}

// checkingSize extends choose with a check of --cluster-size, which is 0 if it is not set.
func checkingSize(choose func(bootstrap.Registry) (bootstrap.Self, error), size int) func(bootstrap.Registry) (bootstrap.Self, error) {
	return func(r bootstrap.Registry) (bootstrap.Self, error) {
		if size != 0 && size != r.Size {
			return bootstrap.Self{}, bootstrap.Refusef("--cluster-size is %d, but the token's size is %d; remove the flag, or create a token of size %[1]d", size, r.Size)
		}
		return choose(r)
	}
}

// recordedPeers returns the answer of a host whose registry has failed: it is who its host record says.
func (h *Host) recordedPeers(record *start.Record, failure error) bootstrap.Answer {
	self := h.Self()
	name, _ := url.PathUnescape(strings.TrimSuffix(filepath.Base(record.Path), ".json")) // recordPath has escaped it
	self.Name = cmp.Or(h.UserConfig.Name, name, self.Name)

	if len(record.PeerURLs) > 0 && h.choseAddress(record.PeerURLs) {
		self.PeerURLs = record.PeerURLs
		if len(h.UserConfig.AdvertiseClientURLs) == 0 {
			self.ClientURLs = config.ClientURLsAt(h.UserConfig, doctor.HostOf(self.PeerURLs[0]))
		}
	}

	peers := make([]bootstrap.Peer, len(record.Peers))
	for i, m := range record.Peers {
		peers[i].PeerURLs = m.PeerURLs
	}
	h.Log.Info().Err(failure).Str("file", record.Path).Msg("cannot use the discovery URL or token; asking the members in the host record instead")
	return joinOnly(self, peers, "the discovery token was not available when this host started")
}

// joinOnly returns the answer for a host that asks peers for their cluster. It drops their names, which may be out
// of date.
func joinOnly(self bootstrap.Self, peers []bootstrap.Peer, reason string) bootstrap.Answer {
	answer := bootstrap.Answer{
		Peers: []bootstrap.Peer{{Name: self.Name, PeerURLs: self.PeerURLs}}, ClientURLs: self.ClientURLs, JoinOnly: reason,
	}
	for _, p := range peers {
		if !sharesURL(p, self) {
			answer.Peers = append(answer.Peers, bootstrap.Peer{PeerURLs: p.PeerURLs})
		}
	}
	return answer
}

func sharesURL(p bootstrap.Peer, self bootstrap.Self) bool {
	return slices.ContainsFunc(p.PeerURLs, func(u string) bool {
		return slices.ContainsFunc(self.PeerURLs, func(own string) bool { return bootstrap.SameURL(u, own) })
	})
}
