package ledger

import pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"

const maxQuotas = 64

// usage describes the inventory before a command. All certificates of a command have the same caller.
type usage struct {
	valid     int   // certificates of the caller
	covered   []int // those among them that each quota covers
	trimmable int   // records of any caller
}

func hasLimits(r *pb.RecordIssued) bool {
	return len(r.GetIssued()) > 0 && (len(r.GetWithin()) > 0 || r.GetMost() > 0)
}

// usageFor reads the inventory once. It skips that for a command without limits, or with too many.
func (v *View) usageFor(r *pb.RecordIssued, now int64) usage {
	if !hasLimits(r) || len(r.GetWithin()) > maxQuotas {
		return usage{}
	}
	by := r.GetIssued()[0].GetBy()
	u := usage{covered: make([]int, len(r.GetWithin()))}
	for serial, i := range v.issued {
		if i.GetNotAfter() <= now {
			if trimmable(i, now) {
				u.trimmable++
			}
			continue
		}
		if i.GetBy() != by || i.GetMember() != 0 || v.revoked[serial] != nil {
			continue
		}
		u.valid++
		for n, q := range r.GetWithin() {
			if i.GetProfile() == q.GetProfile() && q.Covers(i.GetSubject()) {
				u.covered[n]++
			}
		}
	}
	return u
}

// checkQuotas rejects a command if its caller would then have more valid certificates than allowed. The limit
// can be exact only here, since the log orders the requests to all members.
func checkQuotas(r *pb.RecordIssued, u usage) error {
	if len(r.GetWithin()) > maxQuotas {
		return reject("%d quotas in one command, %d are possible", len(r.GetWithin()), maxQuotas)
	}
	if !hasLimits(r) {
		return nil
	}
	by, more := r.GetIssued()[0].GetBy(), len(r.GetIssued())
	if most := int(r.GetMost()); most > 0 && u.valid+more > most {
		return reject("%q had %d certificates issued that have not ended, and %d are possible: ask for shorter lifetimes, or have those revoked that nobody needs", by, u.valid, most)
	}
	for n, q := range r.GetWithin() {
		if u.covered[n]+more <= int(q.GetMax()) {
			return nil
		}
	}
	if len(u.covered) == 0 {
		return nil
	}
	q := r.GetWithin()[0]
	return reject("%q had %d %s certificates for %s issued that have not ended, and its right is for %d: wait until one ends, or have one revoked that nobody needs", by, u.covered[0], q.GetProfile(), q.GetNames(), q.GetMax())
}
