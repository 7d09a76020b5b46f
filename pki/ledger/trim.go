package ledger

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Quotas count valid certificates, but a record stays for a day after its certificate expires. So a caller could
// fill the inventory with short-lived ones. Counting those too would stop an application that renews often.
// Instead, a large inventory drops them early.

const (
	// The inventory is trimmed when it has at least trimThreshold records, of which keptExpired are trimmable.
	trimThreshold = 1 << 14
	keptExpired   = 1 << 12
	// trimBatch is how many records are dropped beyond the excess, so that few commands have to trim.
	trimBatch = 1 << 10
)

// trimmable reports whether a record is that of an expired certificate that a user requested from a member.
func trimmable(i *pb.Issued, now int64) bool {
	if i.GetNotAfter() >= now || i.GetMember() != 0 || i.GetLogin() != nil {
		return false
	}
	_, offline := HostOf(i)
	return !offline
}

// excess returns by how many records the inventory is above the limits for trimming. Below them it returns a
// negative number.
func (v *View) excess(now int64) int {
	expired := v.issued.expired(allRecords, now)
	if v.issued.len() < trimThreshold || expired.Len() < keptExpired {
		return -1
	}
	n := 0
	for i := range expired.Values() {
		if trimmable(i, now) {
			n++
		}
	}
	return min(v.issued.len()-trimThreshold, n-keptExpired)
}

// trim drops records if there are too many, and reports whether it did.
func (l *Ledger) trim(now int64) bool {
	if l.rules.neverTrim {
		return false
	}
	excess := l.Current().excess(now)
	if excess < 0 {
		return false
	}

	parents := map[string][]byte{}
	for _, i := range l.Current().trimOrder(now)[:excess+trimBatch] {
		parents[string(i.GetSerial())] = i.GetOrigin().GetParent()
		l.dropEarly(i)
	}
	l.relink(parents)
	return true
}

// trimOrder returns the trimmable records, beginning with the oldest of the callers that have the most. Last come
// those that one user obtained for another, and that were used to request more: they show who may hold those keys.
func (v *View) trimOrder(now int64) []*pb.Issued {
	var list []*pb.Issued
	isParent := map[string]bool{}
	for i := range v.issued.of(allRecords).Values() {
		isParent[string(i.GetOrigin().GetParent())] = true
		if trimmable(i, now) {
			list = append(list, i)
		}
	}

	rank := make(map[*pb.Issued]int, len(list)) // 1 for the newest of each caller, 0 for those that come last
	counts := map[string]int{}
	for _, i := range slices.Backward(list) {
		if namesUser(i, i.GetBy()) || !isParent[string(i.GetSerial())] {
			counts[i.GetBy()]++
			rank[i] = counts[i.GetBy()]
		}
	}

	slices.SortStableFunc(list, func(a, b *pb.Issued) int { return cmp.Compare(rank[b], rank[a]) })
	return list
}

// dropEarly drops a record. It drops its revocation only if that of its user has the same effect, because the
// certificate may not have expired by the clocks of other members.
func (l *Ledger) dropEarly(i *pb.Issued) {
	l.dropIssued(i)
	d := l.Current()
	serial := string(i.GetSerial())
	revocation := d.revoked[serial]
	user := d.inventoryOnly[i.GetSubject()]
	if revocation == nil || user == nil {
		return
	}
	if namesUser(i, user.GetUser()) && user.GetNameless() == revocation.GetNameless() {
		l.dropRevocation(serial)
	}
}

// relink gives each record whose parent was dropped its nearest remaining ancestor, so that an eviction still
// traces it. parents has the parent of each dropped record.
func (l *Ledger) relink(parents map[string][]byte) {
	d := l.openDraft()
	for _, i := range d.issued.all() {
		parent := i.GetOrigin().GetParent()
		if _, dropped := parents[string(parent)]; !dropped {
			continue
		}
		if ancestor := firstKept(parents, parent); d.Record(ancestor) != nil {
			i = proto.CloneOf(i)
			i.Origin.Parent = ancestor
			l.putIssued(i)
		}
	}
}

// firstKept follows parents from serial to a certificate that was not dropped, and shortens that path for later
// calls. It returns nil if there is none.
func firstKept(parents map[string][]byte, serial []byte) []byte {
	parent, dropped := parents[string(serial)]
	if !dropped {
		return serial
	}
	parents[string(serial)] = nil // ends the recursion even if the records form a cycle
	kept := firstKept(parents, parent)
	parents[string(serial)] = kept
	return kept
}
