package ledger

import pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"

const maxQuotas = 64

// checkQuotas rejects a command if its caller would then have more valid certificates than allowed. All
// certificates of a command have the same caller. The limit can be exact only here, since the log orders
// the requests to all members.
func (l *Ledger) checkQuotas(r *pb.RecordIssued, now int64) error {
	if len(r.GetWithin()) > maxQuotas {
		return reject("%d quotas in one command, %d are possible", len(r.GetWithin()), maxQuotas)
	}
	if len(r.GetIssued()) == 0 || len(r.GetWithin()) == 0 && r.GetMost() == 0 {
		return nil
	}
	by, more := r.GetIssued()[0].GetBy(), len(r.GetIssued())
	all, have := 0, make([]int, len(r.GetWithin()))
	v := l.current()
	for serial, i := range v.issued {
		valid := i.GetNotAfter() > now && v.revoked[serial] == nil
		if i.GetBy() != by || i.GetMember() != 0 || !valid {
			continue
		}
		all++
		for n, q := range r.GetWithin() {
			if i.GetProfile() == q.GetProfile() && q.Covers(i.GetSubject()) {
				have[n]++
			}
		}
	}
	if most := int(r.GetMost()); most > 0 && all+more > most {
		return reject("%q had %d certificates issued that have not ended, and %d are possible: ask for shorter lifetimes, or have those revoked that nobody needs", by, all, most)
	}
	for n, q := range r.GetWithin() {
		if have[n]+more <= int(q.GetMax()) {
			return nil
		}
	}
	if len(have) == 0 {
		return nil
	}
	q := r.GetWithin()[0]
	return reject("%q had %d %s certificates for %s issued that have not ended, and its right is for %d: wait until one ends, or have one revoked that nobody needs", by, have[0], q.GetProfile(), q.GetNames(), q.GetMax())
}
