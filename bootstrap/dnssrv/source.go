package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/conclave-kv/conclave/bootstrap"
)

const (
	// defaultClientPort is where clients find a member that has no record of
	// its own for them.
	defaultClientPort = 2379
	// maxResolving bounds the targets resolved at the same time.
	maxResolving = 8
)

// Source is the bootstrap.Source behind --discovery-srv. One SRV record is one
// member with one peer URL, scheme://target:port.
//
// With TLS on it reads _etcd-server-ssl._tcp only, with TLS off _etcd-server._tcp only. They
// are never mixed: an attacker who can add a plaintext record to a zone must not be able to
// make a member speak plaintext.
type Source struct {
	Resolver *Resolver
	Domain   string // --discovery-srv; the search list of resolv.conf completes it
	Name     string // --discovery-srv-name, or empty
	// Secure: peers speak TLS.
	Secure bool
	// ClientSecure: clients are served over TLS.
	ClientSecure bool
	// Interfaces lists this host's addresses.
	Interfaces bootstrap.Interfaces
}

var _ bootstrap.Source = (*Source)(nil)

// entry is an SRV record, with the result of resolving its target.
type entry struct {
	host  string
	port  uint16
	addrs bootstrap.Addrs // empty while the host does not resolve
	err   error           // why the host does not resolve
}

// hostPort is host:port, as the operator reads it.
func (e entry) hostPort() string {
	return net.JoinHostPort(e.host, strconv.Itoa(int(e.port)))
}

// Lookup implements bootstrap.Source. The answer is incomplete while the zone lacks addresses
// of targets, or this member's own record.
func (s *Source) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	if err := checkDomain(s.Domain, s.Name); err != nil {
		return bootstrap.Answer{}, bootstrap.Refusef("%w", err)
	}

	completed := *s
	var records []SRV
	err := s.Resolver.search(ctx, s.Domain, func(full string) (err error) {
		completed.Domain = full
		records, err = completed.records(ctx, s.Domain)
		return err
	})
	if err != nil {
		return bootstrap.Answer{}, err
	}
	return completed.answer(ctx, self, records)
}

// answer turns the records of a fully qualified domain into peers.
func (s *Source) answer(ctx context.Context, self bootstrap.Self, records []SRV) (bootstrap.Answer, error) {
	entries, err := s.entries(records)
	if err != nil {
		return bootstrap.Answer{}, err
	}
	s.resolve(ctx, s.service(), entries)

	answer := bootstrap.Answer{Self: bootstrap.Unknown, ClientURLs: slices.Clone(self.ClientURLs)}
	selfIndex, missing, err := s.find(ctx, self, entries)
	if err != nil {
		return bootstrap.Answer{}, err
	}
	if unresolved := s.explainUnresolved(entries, selfIndex); unresolved != "" {
		missing = unresolved // it may also be why this member has found no record
	}
	if missing != "" {
		answer.Missing = append(answer.Missing, missing)
	}
	answer.Self = selfIndex
	answer.Peers = s.peers(entries, selfIndex, self.Name)

	if selfIndex != bootstrap.Unknown && len(self.ClientURLs) == 0 {
		answer.ClientURLs, err = s.clientURLs(ctx, entries, selfIndex)
		if err != nil {
			answer.Missing = append(answer.Missing, err.Error())
		}
	}
	return answer, nil
}

// service returns the SRV name that lists the peers.
func (s *Source) service() string {
	return serviceName(serviceFor("etcd-server", s.Secure, s.Name), s.Domain)
}

// records looks up the members' SRV records. If the zone has only the other kind (TLS or plaintext), the error is
// permanent. flagValue is the domain as specified in --discovery-srv.
func (s *Source) records(ctx context.Context, flagValue string) ([]SRV, error) {
	records, err := s.Resolver.LookupSRV(ctx, serviceFor("etcd-server", s.Secure, s.Name), s.Domain)
	if err == nil {
		return records, nil
	}
	if !errors.Is(err, ErrNotFound) {
		return nil, fmt.Errorf("--discovery-srv %s: SRV %w", flagValue, err)
	}

	otherKind := serviceFor("etcd-server", !s.Secure, s.Name)
	if _, otherErr := s.Resolver.LookupSRV(ctx, otherKind, s.Domain); otherErr == nil {
		otherName := serviceName(otherKind, s.Domain)
		if s.Secure {
			return nil, bootstrap.Refusef("--discovery-srv %s has only plaintext records (%s), but TLS is on: "+
				"publish %s, or start without --cluster-secret-file and --peer-cert-file", flagValue, otherName, s.service())
		}
		return nil, bootstrap.Refusef("--discovery-srv %s has only TLS records (%s), but TLS is off: "+
			"copy the cluster secret to this host and set --cluster-secret-file, or set --peer-cert-file and --peer-key-file", flagValue, otherName)
	}

	return nil, fmt.Errorf("no SRV record %s (%s); publish one for each member, or correct --discovery-srv", s.service(), reason(err))
}

// entries checks the records and refuses those that cannot be members.
func (s *Source) entries(records []SRV) ([]entry, error) {
	if len(records) > bootstrap.MaxPeers {
		return nil, bootstrap.Refusef("%s has %d records; the maximum is %d members, so remove the rest",
			s.service(), len(records), bootstrap.MaxPeers)
	}

	entries := make([]entry, 0, len(records))
	for _, record := range records {
		host, err := hostName(record.Target)
		if err != nil {
			return nil, bootstrap.Refusef("a record of %s is unusable: %w; correct or remove it", s.service(), err)
		}

		e := entry{host: host, port: record.Port}
		if e.port == 0 {
			return nil, bootstrap.Refusef("the record of %s for %s has port 0; publish the peer port, usually 2380", s.service(), host)
		}
		if slices.ContainsFunc(entries, func(o entry) bool { return o.hostPort() == e.hostPort() }) {
			return nil, bootstrap.Refusef("%s has two records for %s; remove one of them", s.service(), e.hostPort())
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// resolve fills in the addresses of the entries of an SRV name, or why there are none.
func (s *Source) resolve(ctx context.Context, service string, entries []entry) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxResolving)
	for i := range entries {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()

			e := &entries[i]
			e.addrs, e.err = s.Resolver.LookupPublished(ctx, e.host)
			if !s.Resolver.isShadowed(e.host, e.addrs) {
				return
			}
			if addrs := s.Resolver.lookupAdditional(ctx, service, e.host); len(addrs) > 0 {
				e.addrs = addrs
			}
		})
	}
	wg.Wait()
}

// peers returns the answer's peers. This member has its configured name, if any. Other names
// are the first label of the target. If that is not unique, the port is added, and if that is
// not enough, the whole host replaces the label.
func (s *Source) peers(entries []entry, selfIndex int, ownName string) []bootstrap.Peer {
	candidateNames := func(e entry) [3]string {
		label := firstLabel(e.host)
		return [3]string{label, fmt.Sprintf("%s-%d", label, e.port), fmt.Sprintf("%s-%d", e.host, e.port)}
	}

	unique := func(i, level int) bool {
		name := candidateNames(entries[i])[level]
		for j, other := range entries {
			if j == selfIndex && ownName != "" {
				if name == ownName {
					return false
				}
			} else if j != i && candidateNames(other)[level] == name {
				return false
			}
		}
		return true
	}

	scheme := map[bool]string{true: "https", false: "http"}[s.Secure]
	peers := make([]bootstrap.Peer, 0, len(entries))
	for i, e := range entries {
		name := ownName
		if i != selfIndex || ownName == "" {
			level := 0
			for level < 2 && !unique(i, level) {
				level++
			}
			name = candidateNames(e)[level]
		}
		peers = append(peers, bootstrap.Peer{Name: name, PeerURLs: []string{scheme + "://" + e.hostPort()}})
	}
	return peers
}

// clientURLs finds this member's URLs for clients: the client records with its
// target, else the only one at an address of this host, else the usual port at its target.
func (s *Source) clientURLs(ctx context.Context, peers []entry, selfIndex int) ([]string, error) {
	host := peers[selfIndex].host
	scheme := map[bool]string{true: "https", false: "http"}[s.ClientSecure]
	service := serviceFor("etcd-client", s.ClientSecure, s.Name)
	records, err := s.Resolver.LookupSRV(ctx, service, s.Domain)
	if err != nil && !isAbsent(err) {
		return nil, fmt.Errorf("client port of %s: SRV %w", host, err)
	}

	var urls []string
	for _, record := range records {
		if record.Target == host && record.Port != 0 {
			urls = append(urls, scheme+"://"+net.JoinHostPort(host, strconv.Itoa(int(record.Port))))
		}
	}
	if len(urls) > 0 {
		slices.Sort(urls)
		return slices.Compact(urls), nil
	}

	local, err := s.localRecords(ctx, serviceName(service, s.Domain), records, peers, selfIndex)
	if err != nil {
		return nil, fmt.Errorf("client address of %s: %w", host, err)
	}
	if len(local) == 1 {
		return []string{scheme + "://" + local[0].hostPort()}, nil
	}
	return []string{scheme + "://" + net.JoinHostPort(host, strconv.Itoa(defaultClientPort))}, nil
}

// localRecords returns the client records that lead only to this host, and cannot be those of another peer.
func (s *Source) localRecords(ctx context.Context, service string, records []SRV, peers []entry, selfIndex int) ([]entry, error) {
	// One name for several peers is that of the cluster. Its address may float, as with keepalived or kube-vip.
	hasOtherTarget := func(record SRV) bool { return record.Target != records[0].Target }
	if len(peers) > 1 && !slices.ContainsFunc(records, hasOtherTarget) {
		return nil, nil
	}

	var candidates []entry
	for _, record := range records[:min(len(records), bootstrap.MaxPeers)] {
		host, err := hostName(record.Target)
		isPeer := slices.ContainsFunc(peers, func(p entry) bool { return p.host == host })
		if err == nil && record.Port != 0 && !isPeer {
			candidates = append(candidates, entry{host: host, port: record.Port})
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}

	local, err := s.Interfaces.OwnAddrs()
	if err != nil {
		return nil, err
	}
	for i, p := range peers {
		if i != selfIndex && p.addrs.Overlap(local) {
			return nil, nil // several members share this host
		}
	}

	s.resolve(ctx, service, candidates)
	isRemote := func(a netip.Addr) bool { return !slices.Contains(local, a) }

	var matched []entry
	for _, e := range candidates {
		if isInconclusive(e.err) {
			return nil, e.err
		}
		if len(e.addrs) > 0 && !slices.ContainsFunc(e.addrs, isRemote) {
			matched = append(matched, e)
		}
	}
	return matched, nil
}

// isAbsent reports whether the error of a lookup of optional records means that there are none. A server without
// recursion, such as dnsmasq without an upstream server, returns REFUSED for all names that it lacks.
func isAbsent(err error) bool {
	lookup, ok := errors.AsType[*LookupError](err)
	declined := ok && lookup.declined
	return declined || errors.Is(err, ErrNotFound)
}

// formatEntries names entries with their addresses for an error's text.
func formatEntries(entries []entry) string {
	parts := make([]string, 0, len(entries))
	for _, e := range entries {
		parts = append(parts, fmt.Sprintf("%s (%s)", e.hostPort(), e.addrs))
	}
	return strings.Join(parts, ", ")
}
