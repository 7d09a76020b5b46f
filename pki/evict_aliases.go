package pki

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// An eviction names one member ID, but must revoke what was issued on that member's host at any time.
// A host can get a new ID by a restore, a recovery or a readmission, and it can replace its host key.
// An alias is a pair of a member ID and a host key that the host has had. This file finds the aliases.

// evictedHosts returns the host keys that were evicted, with the member IDs that they had.
func evictedHosts(t *pb.Trust) (hosts []*pb.Host) {
	for _, g := range t.GetGenerations() {
		hosts = append(hosts, g.GetEvicted()...)
	}
	return hosts
}

// inventoryHosts returns the hosts that the certificate inventory mentions, each once.
func inventoryHosts(view *ledger.View) (hosts []*pb.Host) {
	type identity struct {
		member    uint64
		name, key string
	}
	seen := map[identity]bool{}

	for _, cert := range view.Issued() {
		issuedOn, _ := ledger.HostOf(cert)
		issuedTo := &pb.Host{Member: cert.GetMember()}
		for _, h := range []*pb.Host{issuedOn, cert.GetOrigin().GetFirst(), issuedTo} {
			id := identity{member: h.GetMember(), name: h.GetName(), key: h.GetKey()}
			if id.member != 0 && !seen[id] {
				seen[id] = true
				hosts = append(hosts, h)
			}
		}
	}
	return hosts
}

// hostKeys returns the host key of a member. If it has registered none in this cluster, the result is
// every key that its ID is recorded with.
func (r *Renewer) hostKeys(view *ledger.View, id uint64) (keys []string) {
	member, _ := view.Certified(id)
	if member.GetHostKey() != "" {
		return []string{member.GetHostKey()}
	}

	hosts := evictedHosts(view.Trust())
	if len(member.GetSerial()) == 0 {
		// The member has not started since a restore, so only records from before it can have its key.
		hosts = append(hosts, inventoryHosts(view)...)
		hosts = append(hosts, vaultHosts(view.Trust())...)
	}
	for _, h := range hosts {
		if h.GetMember() == id && h.GetKey() != "" {
			keys = append(keys, h.GetKey())
		}
	}

	// An eviction below feature level 7 erased the member's key without recording it. Instead,
	// it revoked the certificates of the host's earlier IDs, whose records keep the key.
	if member.GetEvicted() && len(keys) == 0 {
		keys = r.unusedKeysOfRevokedMembers(view)
	}

	slices.Sort(keys)
	return slices.Compact(keys)
}

// vaultHosts returns the keys that can decrypt the CA keys, each with its member ID if it has one.
func vaultHosts(t *pb.Trust) (hosts []*pb.Host) {
	for _, opener := range t.GetVault().GetOpeners() {
		hosts = append(hosts, &pb.Host{Member: opener.GetMember(), Key: opener.GetRecipient()})
	}
	return hosts
}

// unusedKeysOfRevokedMembers returns the host keys of members whose certificate is revoked, except for
// keys that a current member has.
func (r *Renewer) unusedKeysOfRevokedMembers(view *ledger.View) (keys []string) {
	for _, m := range view.Members() {
		key := m.GetHostKey()
		if key == "" {
			continue
		}

		revoked := view.Revoked()[string(m.GetSerial())] != nil
		if revoked && !r.keyInUse(view, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyInUse reports whether a current member has the host key.
func (r *Renewer) keyInUse(view *ledger.View, key string) bool {
	return slices.ContainsFunc(view.Members(), func(m *pb.CertifiedMember) bool {
		return m.GetHostKey() == key && r.o.Known(m.GetId())
	})
}

func containsHost(hosts []*pb.Host, host *pb.Host) bool {
	return slices.ContainsFunc(hosts, func(h *pb.Host) bool { return proto.Equal(h, host) })
}

// aliases returns the known aliases of a member's host, including those with its present ID.
func (r *Renewer) aliases(view *ledger.View, id uint64) (aliases []*pb.Host) {
	for _, key := range r.hostKeys(view, id) {
		aliases = append(aliases, &pb.Host{Member: id, Key: key})
		for _, m := range view.Members() {
			alias := &pb.Host{Member: m.GetId(), Key: key}
			// An eviction erases the key from the member's record, so look among the evicted hosts too.
			evictedWithKey := m.GetEvicted() && containsHost(evictedHosts(view.Trust()), alias)
			sameHost := m.GetHostKey() == key || evictedWithKey
			if m.GetId() != id && sameHost {
				aliases = append(aliases, alias)
			}
		}
	}

	return r.withEarlierKeys(view, id, aliases)
}

// withEarlierKeys adds the keys that the host has replaced, and the IDs that it had with those.
func (r *Renewer) withEarlierKeys(view *ledger.View, id uint64, aliases []*pb.Host) []*pb.Host {
	candidates := r.aliasCandidates(view, id)

	// The list grows during the loop, because each new alias can lead to further ones.
	for i := 0; i < len(aliases); i++ {
		for _, h := range candidates {
			candidate := &pb.Host{Member: h.GetMember(), Key: h.GetKey()} // an alias has no name
			if r.isSameHost(view, aliases[i], candidate) && !containsHost(aliases, candidate) {
				aliases = append(aliases, candidate)
			}
		}
	}
	return aliases
}

// aliasCandidates returns the recorded hosts that have a key. It omits the IDs of current members other
// than id: a data directory may have moved to another host, and a restore reuses IDs.
func (r *Renewer) aliasCandidates(view *ledger.View, id uint64) []*pb.Host {
	hosts := inventoryHosts(view)
	for _, m := range view.Members() {
		hosts = append(hosts, &pb.Host{Member: m.GetId(), Key: m.GetHostKey()})
	}

	isOtherMember := func(member uint64) bool { return member != id && r.o.Known(member) }
	return slices.DeleteFunc(hosts, func(h *pb.Host) bool {
		return h.GetKey() == "" || isOtherMember(h.GetMember())
	})
}

// isSameHost reports whether candidate belongs to the same host as a known alias.
func (r *Renewer) isSameHost(view *ledger.View, alias, candidate *pb.Host) bool {
	if candidate.GetKey() == alias.GetKey() {
		return true
	}

	// The same ID with another key means that the host replaced its key, unless that key is still in use.
	return candidate.GetMember() == alias.GetMember() && !r.keyInUse(view, candidate.GetKey())
}

// unidentified returns the former members whose host key is unknown. Any of them may have run on the host
// that is being evicted.
func (r *Renewer) unidentified(view *ledger.View) []*pb.Host {
	members := r.clusterMembers().GetMembers()
	return slices.DeleteFunc(inventoryHosts(view), func(h *pb.Host) bool {
		m, _ := view.Certified(h.GetMember())
		hasKey := h.GetKey() != "" || m.GetHostKey() != ""
		accountedFor := m.GetEvicted() || r.o.Known(h.GetMember())
		hasCurrentName := h.GetName() != "" &&
			slices.ContainsFunc(members, func(o *pb.ClusterMember) bool { return ledger.HostName(o.GetName()) == h.GetName() })
		return hasKey || accountedFor || hasCurrentName
	})
}

// checkAliases returns an error if another member has the same host key. An attacker who has that key could
// then decrypt the new CA keys too.
func (r *Renewer) checkAliases(view *ledger.View, id uint64, aliases []*pb.Host) error {
	for _, a := range aliases {
		other, _ := view.Certified(a.GetMember())
		isOtherMember := a.GetMember() != id && !other.GetEvicted() && r.o.Known(a.GetMember())
		if !isOtherMember {
			continue
		}

		if r.o.Known(id) {
			return fmt.Errorf("%w: member %x has the same host key, and so is on the same host: remove it first (conclave member remove), or if it is elsewhere, have it start with a --host-key-file of its own",
				certificate.ErrRequest, a.GetMember())
		}
		return fmt.Errorf("%w: the host of member %x is now member %x, which has the same host key; run conclave member evict %[3]x, which includes its earlier IDs",
			certificate.ErrRequest, id, a.GetMember())
	}
	return nil
}
