package ledger

import (
	"fmt"
	"math"
	"strings"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The cluster learns of a certificate that was issued offline at any later time, and clocks cannot
// tell whether a revocation came before or after it. So revocations of users are numbered. A data
// directory knows the latest number, the revocation generation, and reports it with the certificate.

// separator is in no user name that a certificate can contain. Entries of View.inventoryOnly that are not
// users have it in their names.
const separator = "\x00"

func memberKey(id uint64) string { return fmt.Sprintf("%smember %x", separator, id) }

func ruleKey(name string) string { return separator + "login rule " + name }

// RevocationGeneration returns the number of the latest revocation or deletion of a user, 0 if there
// was none.
func (v *View) RevocationGeneration() (generation uint64) {
	for _, n := range v.orEmpty().inventoryOnly {
		generation = max(generation, n.GetNumber())
	}
	return generation
}

// forgetsUsers reports whether entries of revoked users may have been dropped to make room. Any user
// may then be one of them.
func (v *View) forgetsUsers() bool { return len(v.inventoryOnly) >= maxInventoryOnly }

// distrusts reports whether a certificate was signed by a CA from before an eviction.
func (v *View) distrusts(i *pb.Issued) bool {
	all := v.trust.GetGenerations()
	n := i.GetGeneration()
	return n > 0 && n <= uint64(len(all)) && all[n-1].GetDistrusted() != 0
}

// OfflineStatus returns the status with which a certificate that was issued offline enters the
// inventory. known is the revocation generation that its data directory knew.
func (v *View) OfflineStatus(i *pb.Issued, known uint64) Status {
	if v.distrusts(i) {
		return Revoked
	}

	holder := i.GetSubject()
	if i.GetMember() != 0 {
		holder = memberKey(i.GetMember())
	} else if !namesUser(i, holder) {
		return Valid
	}

	// Find the generation of the holder's latest revocation. The entries from Marker count too.
	var revokedIn, newest uint64
	oldest := uint64(math.MaxUint64)
	for name, n := range v.inventoryOnly {
		oldest = min(oldest, n.GetNumber())
		newest = max(newest, n.GetNumber())
		if suffix, ok := strings.CutPrefix(name, holder); ok && (suffix == "" || strings.HasPrefix(suffix, separator)) {
			revokedIn = max(revokedIn, n.GetNumber())
		}
	}
	if revokedIn == 0 && v.forgetsUsers() {
		revokedIn = oldest - 1 // assume the worst: the holder's entry was the last one to be dropped
	}

	switch {
	case revokedIn == 0, revokedIn <= known && known <= newest: // a higher one is from a history that the cluster lost
		return Valid
	case v.inventoryOnly[holder].GetNameless():
		return UserDeleted
	}
	return Revoked
}

// revokeLate revokes those certificates of a list that are new to the inventory, and that a
// revocation, a deletion or an eviction would have included if the cluster had known of them.
func (l *Ledger) revokeLate(list []*pb.Issued, now int64) {
	for _, i := range list {
		v := l.Current()
		origin := i.GetOrigin()
		status := Valid
		switch {
		case v.Record(i.GetSerial()) != nil:
		case v.members[origin.GetHost().GetMember()].GetEvicted():
			status = Revoked
		case origin.GetOffline():
			status = v.OfflineStatus(i, origin.GetKnownGeneration())
		}

		switch status {
		case Revoked:
			l.markRevoked(i.GetSerial(), i.GetNotAfter(), now, false)
		case UserDeleted:
			l.markRevoked(i.GetSerial(), i.GetNotAfter(), 0, true)
		case Valid:
		}
	}
}
