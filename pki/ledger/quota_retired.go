package ledger

import (
	"cmp"
	"errors"
	"math"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ProposeWithin proposes the command of recordWithin for one certificate, such that the certificates of retired CAs do
// not count toward the limits. view returns the member's current ledger.
//
// When members apply the command, they also count the certificates of retired CAs, although nobody trusts those any
// more. That miscount must stay: members of all versions must apply an entry alike, so correcting it needs a new feature level.
//
// The proposer compensates instead. Suppose that a user may have 10 certificates, and has 10, of which 4 are from a
// retired CA. The first command is rejected, so a second one is proposed with a limit of 14.
//
// If one of the 4 is revoked between the two commands, members no longer count it, but the limit still allows for it.
// The user can then get one certificate too many. The next request computes its limit again.
func ProposeWithin(view func() *View, propose func(cmd []byte) error, i *pb.Issued, quotas []*pb.Quota, limit uint32, now int64) error {
	proposeWith := func(quotas []*pb.Quota, limit uint32) error {
		cmd, err := recordWithin([]*pb.Issued{i}, quotas, limit, now)
		if err != nil {
			return err
		}
		return propose(cmd)
	}

	err := proposeWith(quotas, limit)
	if !exceedsQuota(err) {
		return err
	}

	// This reads all certificates of the caller, so only a request at a limit pays for it.
	before := view().orEmpty()
	retired := before.usageFor(i.GetBy(), quotas, now, before.fromRetiredCA)
	if retired.valid == 0 {
		return err
	}

	raisedQuotas := make([]*pb.Quota, len(quotas))
	for n, q := range quotas {
		raisedQuotas[n] = &pb.Quota{Profile: q.GetProfile(), Names: q.GetNames(), Max: raise(q.GetMax(), retired.covered[n])}
	}
	err = proposeWith(raisedQuotas, raise(limit, retired.valid))
	if !exceedsQuota(err) {
		return err
	}

	// The error has the raised numbers, which the user would not recognize.
	after := view().orEmpty()
	trusted := after.usageFor(i.GetBy(), quotas, now, func(i *pb.Issued) bool { return !after.fromRetiredCA(i) })
	return cmp.Or(trusted.check(&pb.RecordIssued{Issued: []*pb.Issued{i}, Within: quotas, Most: limit}), err)
}

func exceedsQuota(err error) bool {
	fixed, ok := errors.AsType[*problem.Fixed](err)
	return ok && fixed.Code == problem.CertificateQuota
}

func (v *View) fromRetiredCA(i *pb.Issued) bool {
	return v.trust.GetGenerations()[i.GetGeneration()-1].GetRetired() != 0
}

// raise adds to a limit without overflow. A limit of 0 has a meaning of its own, and stays.
func raise(limit uint32, by int) uint32 {
	if limit == 0 {
		return 0
	}
	return uint32(min(int64(limit)+int64(by), math.MaxInt32))
}
