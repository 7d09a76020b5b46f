package pki

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// evictedHosts returns the host keys that were evicted, with the member IDs that they had.
func evictedHosts(t *pb.Trust) (hosts []*pb.Host) {
	for _, g := range t.GetGenerations() {
		hosts = append(hosts, g.GetEvicted()...)
	}
	return hosts
}

// inventoryHosts returns the hosts that the inventory mentions, each once.
func inventoryHosts(view *ledger.View) (hosts []*pb.Host) {
	seen := map[[3]any]bool{}
	for _, i := range view.Issued() {
		on, _ := ledger.HostOf(i)
		for _, h := range []*pb.Host{on, i.GetOrigin().GetFirst(), {Member: i.GetMember()}} {
			if k := [3]any{h.GetMember(), h.GetName(), h.GetKey()}; h.GetMember() != 0 && !seen[k] {
				seen[k], hosts = true, append(hosts, h)
			}
		}
	}
	return hosts
}

// hostKeys returns the host key of a member. If it has registered none in this cluster, the result is
// every key that its ID is recorded with.
func (r *Renewer) hostKeys(view *ledger.View, id uint64) (keys []string) {
	m, _ := view.Certified(id)
	if m.GetHostKey() != "" {
		return []string{m.GetHostKey()}
	}
	hosts := evictedHosts(view.Trust())
	if len(m.GetSerial()) == 0 { // it has not started since a restore, so the records of its ID are older
		hosts = append(hosts, inventoryHosts(view)...)
		for _, o := range view.Trust().GetVault().GetOpeners() {
			hosts = append(hosts, &pb.Host{Member: o.GetMember(), Key: o.GetRecipient()})
		}
	}
	for _, h := range hosts {
		if h.GetMember() == id && h.GetKey() != "" {
			keys = append(keys, h.GetKey())
		}
	}
	if m.GetEvicted() && len(keys) == 0 { // see addEviction
		for _, o := range view.Members() {
			if o.GetHostKey() != "" && view.Revoked()[string(o.GetSerial())] != nil && !r.keyInUse(view, o.GetHostKey()) {
				keys = append(keys, o.GetHostKey())
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (r *Renewer) keyInUse(view *ledger.View, key string) bool {
	return slices.ContainsFunc(view.Members(), func(m *pb.CertifiedMember) bool { return m.GetHostKey() == key && r.o.Known(m.GetId()) })
}

// aliases returns Eviction.Aliases for a member.
func (r *Renewer) aliases(view *ledger.View, id uint64) (aliases []*pb.Host) {
	for _, key := range r.hostKeys(view, id) {
		aliases = append(aliases, &pb.Host{Member: id, Key: key})
		for _, m := range view.Members() {
			alias := &pb.Host{Member: m.GetId(), Key: key}
			evicted := m.GetEvicted() && slices.ContainsFunc(evictedHosts(view.Trust()), func(h *pb.Host) bool { return proto.Equal(h, alias) })
			if m.GetId() != id && (m.GetHostKey() == key || evicted) {
				aliases = append(aliases, alias)
			}
		}
	}
	return r.withEarlierKeys(view, id, aliases)
}

// withEarlierKeys adds the keys that the host has replaced, and the IDs that it had with those. It leaves
// out the keys and IDs of other members: a data directory may have moved, and a restore reuses IDs.
func (r *Renewer) withEarlierKeys(view *ledger.View, id uint64, aliases []*pb.Host) []*pb.Host {
	recorded := inventoryHosts(view)
	for _, m := range view.Members() {
		recorded = append(recorded, &pb.Host{Member: m.GetId(), Key: m.GetHostKey()})
	}
	recorded = slices.DeleteFunc(recorded, func(h *pb.Host) bool {
		return h.GetKey() == "" || (h.GetMember() != id && r.o.Known(h.GetMember()))
	})
	for i := 0; i < len(aliases); i++ {
		for _, h := range recorded {
			next := &pb.Host{Member: h.GetMember(), Key: h.GetKey()}
			related := next.GetKey() == aliases[i].GetKey() || (next.GetMember() == aliases[i].GetMember() && !r.keyInUse(view, next.GetKey()))
			if related && !slices.ContainsFunc(aliases, func(a *pb.Host) bool { return proto.Equal(a, next) }) {
				aliases = append(aliases, next)
			}
		}
	}
	return aliases
}

// unidentified returns Eviction.Unidentified.
func (r *Renewer) unidentified(view *ledger.View) []*pb.Host {
	members := r.clusterMembers().GetMembers()
	return slices.DeleteFunc(inventoryHosts(view), func(h *pb.Host) bool {
		m, _ := view.Certified(h.GetMember())
		hasKey := h.GetKey() != "" || m.GetHostKey() != ""
		accountedFor := m.GetEvicted() || r.o.Known(h.GetMember())
		namesMember := h.GetName() != "" &&
			slices.ContainsFunc(members, func(o *pb.ClusterMember) bool { return ledger.HostName(o.GetName()) == h.GetName() })
		return hasKey || accountedFor || namesMember
	})
}

// checkAliases returns an error if another member has the same host key. An attacker who has that key could
// then decrypt the new CA keys too.
func (r *Renewer) checkAliases(view *ledger.View, id uint64, aliases []*pb.Host) error {
	for _, a := range aliases {
		switch other, _ := view.Certified(a.GetMember()); {
		case a.GetMember() == id, other.GetEvicted(), !r.o.Known(a.GetMember()):
		case r.o.Known(id):
			return fmt.Errorf("%w: member %x has the same host key, and so is on the same host: remove it first (conclave member remove), or if it is elsewhere, have it start with a --host-key-file of its own",
				certificate.ErrRequest, a.GetMember())
		default:
			return fmt.Errorf("%w: the host of member %x is now member %x, which has the same host key; run conclave member evict %[3]x, which includes its earlier IDs",
				certificate.ErrRequest, id, a.GetMember())
		}
	}
	return nil
}
