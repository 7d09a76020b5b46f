package ledger

import (
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ByOffline is Issued.By of a certificate that was signed with a member's data directory.
const ByOffline = "the cluster secret"

// byOfflineOn starts Issued.By of such a certificate from below originLevel, where a record had no other
// field for the host.
const byOfflineOn = ByOffline + " on member "

// HostName shortens the name of a member to what a Host may contain.
func HostName(name string) string {
	const most = 200 // bytes
	return strings.ToValidUTF8(name[:min(len(name), most)], "")
}

// HostOf returns where a certificate was issued, nil if that is not known, and whether it was issued
// offline.
func HostOf(i *pb.Issued) (h *pb.Host, offline bool) {
	if o := i.GetOrigin(); o != nil {
		return o.GetHost(), o.GetOffline()
	}
	if idAndName, ok := strings.CutPrefix(i.GetBy(), byOfflineOn); ok {
		hex, name, _ := strings.Cut(idAndName, " ")
		if id, err := strconv.ParseUint(hex, 16, 64); err == nil {
			return &pb.Host{Member: id, Name: name}, true
		}
	}
	return nil, i.GetBy() == ByOffline
}

// OriginOf returns the origin of a certificate that a running member signs. parent is the serial
// number of the caller's certificate, nil for none.
func (v *View) OriginOf(i *pb.Issued, signer *pb.Host, parent []byte) *pb.Origin {
	o := &pb.Origin{Host: signer, Parent: parent}
	p := v.Record(parent)
	switch {
	case p == nil:
		o.Untraced = len(parent) > 0
	case namesUser(i, p.GetSubject()): // a renewal
		o.First = p.GetOrigin().GetFirst()
		o.Untraced = p.GetOrigin().GetUntraced()
		if o.First == nil {
			var offline bool
			if o.First, offline = HostOf(p); offline && o.First == nil {
				o.First = new(pb.Host)
			}
		}
	}
	return o
}

// withHostKey returns the record of a member's certificate with the member's host key as its origin, or nil if
// either is missing. It keeps one earlier key.
func (v *View) withHostKey(m *pb.CertifiedMember) *pb.Issued {
	i := proto.CloneOf(v.Record(m.GetSerial()))
	if i == nil || m.GetHostKey() == "" {
		return nil
	}
	i.Origin = &pb.Origin{Host: &pb.Host{Member: m.GetId(), Key: m.GetHostKey()}, First: i.GetOrigin().GetHost()}
	return i
}

// Exposure says why an eviction revokes a certificate.
type Exposure int

// The exposures, the weakest first.
const (
	// NotExposed: the eviction does not revoke it.
	NotExposed Exposure = iota
	// HostUnknown: it, or a certificate that it descends from, was issued on a host that an earlier
	// version did not record, or not by its host key.
	HostUnknown
	// FromHost: it was issued on the host, or descends from a certificate that was, or from one
	// that no member reported.
	FromHost
)

// Exposed returns the certificates of the inventory that an eviction revokes, by serial number. A
// certificate descends from the one with which it was requested.
func (v *View) Exposed(e *pb.Eviction) map[string]Exposure {
	t := tracer{view: v, eviction: e, found: map[string]Exposure{}, users: map[string]Exposure{}}
	for _, serial := range e.GetKeep() {
		t.found[string(serial)] = NotExposed
	}

	for _, i := range v.issued.all() {
		if _, offline := HostOf(i); offline && namesUser(i, i.GetSubject()) {
			t.users[i.GetSubject()] = max(t.users[i.GetSubject()], t.exposure(i))
		}
	}

	exposed := map[string]Exposure{}
	for serial, i := range v.issued.all() {
		if x := t.exposure(i); x != NotExposed {
			exposed[serial] = x
		}
	}
	return exposed
}

// A tracer follows certificates back to where they came from. A parent is in the inventory before its
// children or has no parent itself, so the result does not depend on the order of the calls.
type tracer struct {
	view     *View
	eviction *pb.Eviction
	found    map[string]Exposure // by serial number
	users    map[string]Exposure // the strongest among each user's offline certificates
}

func (t *tracer) exposure(i *pb.Issued) Exposure {
	serial := string(i.GetSerial())
	if x, ok := t.found[serial]; ok {
		return x
	}
	t.found[serial] = NotExposed // ends the recursion even if the records form a cycle
	t.found[serial] = t.trace(i)
	if host, _ := HostOf(i); t.isUnidentified(host) || t.isUnidentified(&pb.Host{Member: i.GetMember()}) {
		t.found[serial] = max(t.found[serial], HostUnknown)
	}
	return t.found[serial]
}

func (t *tracer) trace(i *pb.Issued) Exposure {
	host, offline := HostOf(i)
	origin := i.GetOrigin()
	parent := t.view.Record(origin.GetParent())

	switch {
	case i.GetMember() == t.eviction.GetHost().GetMember(), t.isAlias(&pb.Host{Member: i.GetMember()}):
		return FromHost
	case i.GetMember() != 0 && !offline: // another member's own, which it replaces when it has the new CAs
		return NotExposed
	case t.isHost(host):
		return FromHost
	case offline && host == nil:
		return HostUnknown
	case offline:
		return NotExposed
	case origin == nil && namesUser(i, i.GetBy()): // a renewal below originLevel, of any certificate of its user
		return t.users[i.GetSubject()]
	case parent != nil:
		return t.exposure(parent)
	case origin.GetUntraced(), t.isHost(origin.GetFirst()):
		return FromHost
	case origin.GetFirst() != nil && origin.GetFirst().GetMember() == 0, t.isUnidentified(origin.GetFirst()):
		return HostUnknown
	}
	return NotExposed
}

func (t *tracer) isHost(h *pb.Host) bool {
	same := func(o *pb.Host) bool {
		sameName := h.GetName() != "" && h.GetName() == o.GetName()
		return h.GetMember() == o.GetMember() || sameName
	}
	others := t.eviction.GetOthers()
	evicted := h != nil && same(t.eviction.GetHost())
	unaccounted := len(others) > 0 && h.GetMember() != 0 && !slices.ContainsFunc(others, same)
	return evicted || unaccounted || t.isAlias(h)
}

// isAlias compares host keys, or member IDs if the key of h was not recorded.
func (t *tracer) isAlias(h *pb.Host) bool {
	return slices.ContainsFunc(t.eviction.GetAliases(), func(a *pb.Host) bool {
		return h.GetKey() == a.GetKey() || (h.GetKey() == "" && h.GetMember() == a.GetMember())
	})
}

func (t *tracer) isUnidentified(h *pb.Host) bool {
	return slices.ContainsFunc(t.eviction.GetUnidentified(), func(u *pb.Host) bool { return proto.Equal(h, u) })
}
