package corruption

import (
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/kv"
)

// Hashed is the hash of one member.
type Hashed struct {
	Member uint64
	Voter  bool
	kv.Hash
	Err error // why the member gave no hash; nil: it did
	// Verified means that everything the member hashed matched its checksums.
	Verified bool
}

type comparison struct {
	damaged  []uint64 // sorted
	split    bool     // members differ, and no majority of the voters agrees
	complete bool     // all members could be compared
	hashes   []string // for the log
}

// ownCompaction stands for the revision at which this member has compacted.
const ownCompaction = -2

func (c *Checker) judge(all []Hashed, compacted int64) comparison {
	if compacted == ownCompaction {
		for _, h := range all {
			if h.Member == c.cfg.ID {
				compacted = h.CompactRev
			}
		}
	}
	return judge(all, compacted)
}

// judge finds the damaged members: those whose hash differs from the one that a majority of all voters share.
// Voters that did not respond count toward the total. So two equal members of five are not a majority, and if
// two members of two differ, neither counts as damaged. Only members that have compacted at the same revision
// can be compared.
//
// Checksums outweigh a majority: if the checksums of any members verify, only their hashes count. Unless they
// differ from each other, they need no majority.
func judge(all []Hashed, compacted int64) comparison {
	v := comparison{complete: true}
	votes := map[uint32]int{} // by hash
	voters := 0
	var comparable []Hashed

	for _, h := range all {
		if h.Voter {
			voters++
		}
		if h.Err != nil || h.CompactRev != compacted {
			v.complete = false
			continue
		}
		comparable = append(comparable, h)
		v.hashes = append(v.hashes, fmt.Sprintf("%016x=%08x", h.Member, h.Sum))
	}

	if !slices.ContainsFunc(comparable, func(h Hashed) bool { return h.Sum != comparable[0].Sum }) {
		return v
	}

	anyVerified := slices.ContainsFunc(comparable, func(h Hashed) bool { return h.Verified })
	for _, h := range comparable {
		if anyVerified && !h.Verified {
			continue
		}
		// A learner's hash becomes a candidate, but gets no vote.
		n := votes[h.Sum]
		if h.Voter {
			n++
		}
		votes[h.Sum] = n
	}

	v.split = true
	// A hash is correct if a majority of the voters has it, or if it is the only candidate.
	for sum, n := range votes {
		if n <= voters/2 && len(votes) > 1 {
			continue
		}
		v.split = false
		for _, h := range comparable {
			if h.Sum != sum {
				v.damaged = append(v.damaged, h.Member)
			}
		}
	}

	slices.Sort(v.damaged)
	return v
}
