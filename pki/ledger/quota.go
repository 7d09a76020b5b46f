package ledger

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const maxQuotas = 64

// usage describes the inventory before a command. All certificates of a command have the same caller.
type usage struct {
	valid   int   // certificates of the caller
	covered []int // those among them that each quota covers
}

func hasLimits(r *pb.RecordIssued) bool {
	return len(r.GetIssued()) > 0 && (len(r.GetWithin()) > 0 || r.GetMost() > 0)
}

// usageFor counts the caller's unexpired records that include selects.
func (v *View) usageFor(by string, quotas []*pb.Quota, now int64, include func(*pb.Issued) bool) usage {
	u := usage{covered: make([]int, len(quotas))}
	for _, g := range []group{requestsBy(by), loginsBy(by)} {
		for i := range v.issued.unexpired(g, now).Values() {
			if !include(i) {
				continue
			}
			if i.GetNotAfter() == now || i.GetMember() != 0 || v.revoked[string(i.GetSerial())] != nil {
				continue
			}
			u.valid++
			for n, q := range quotas {
				if i.GetProfile() == q.GetProfile() && q.Covers(i.GetSubject()) {
					u.covered[n]++
				}
			}
		}
	}
	return u
}

// belowLimits reports whether a command is within its limits even if all unexpired records of its caller
// count toward each. It reads no record.
func (v *View) belowLimits(r *pb.RecordIssued, now int64) bool {
	by := r.GetIssued()[0].GetBy()
	n := v.issued.unexpired(requestsBy(by), now).Len() + v.issued.unexpired(loginsBy(by), now).Len() + len(r.GetIssued())
	if limit := int(r.GetMost()); limit > 0 && n > limit {
		return false
	}
	return len(r.GetWithin()) == 0 || slices.ContainsFunc(r.GetWithin(), func(q *pb.Quota) bool { return n <= int(q.GetMax()) })
}

// checkQuotas rejects a command if its caller would then have more valid certificates than allowed. The limit
// can be exact only here, since the log orders the requests to all members.
func (v *View) checkQuotas(r *pb.RecordIssued, now int64, rules rules) error {
	if len(r.GetWithin()) > maxQuotas {
		return reject("%d quotas in one command, %d are possible", len(r.GetWithin()), maxQuotas)
	}
	if !hasLimits(r) || v.belowLimits(r, now) {
		return nil
	}

	counts := func(i *pb.Issued) bool { return rules.countRetired || !v.fromRetiredCA(i) }
	return v.usageFor(r.GetIssued()[0].GetBy(), r.GetWithin(), now, counts).check(r)
}

func (v *View) fromRetiredCA(i *pb.Issued) bool {
	return v.trust.GetGenerations()[i.GetGeneration()-1].GetRetired() != 0
}

// check returns an error if a command would exceed its limits.
func (u usage) check(r *pb.RecordIssued) error {
	caller := r.GetIssued()[0].GetBy()
	requested := len(r.GetIssued())
	if limit := int(r.GetMost()); limit > 0 && u.valid+requested > limit {
		err := reject("%q had %d certificates issued that have not ended, and %d are possible: ask for shorter lifetimes, or have those revoked that nobody needs", caller, u.valid, limit)
		return problem.CertificateQuota.Explain(err, "%q has issued %d certificates that are still valid, and the limit is %d", caller, u.valid, limit)
	}

	// One quota with enough capacity suffices.
	for n, q := range r.GetWithin() {
		if u.covered[n]+requested <= int(q.GetMax()) {
			return nil
		}
	}
	if len(u.covered) == 0 {
		return nil
	}

	q := r.GetWithin()[0]
	err := reject("%q had %d %s certificates for %s issued that have not ended, and its right is for %d: wait until one ends, or have one revoked that nobody needs", caller, u.covered[0], q.GetProfile(), q.GetNames(), q.GetMax())
	return problem.CertificateQuota.Explain(err, "%q has issued %d %s certificates for %s that are still valid, and its quota is %d",
		caller, u.covered[0], q.GetProfile(), q.GetNames(), q.GetMax())
}
